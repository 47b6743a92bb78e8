//! The mesh: a core never sleeps on while a message waits in one of its queues.
//!
//! The waker is the real one. The queues are the crate rtrb, which loom cannot see into, so a counter stands for each.

#[path = "../../node/server/src/mesh/waker.rs"]
mod waker;

use std::sync::Arc;
use std::sync::atomic::Ordering::{Acquire, Release};

use loom::sync::Notify;
use loom::sync::atomic::AtomicUsize;
use loom::thread;
use waker::{CoreBits, CoreWaker};

use crate::{explore, sync};

const RING_FD: i32 = 7;

/// A core that receives messages.
struct Receiver {
    waker: CoreWaker,
    /// By sender: the number of messages so far. As in rtrb, a push releases it and the receiver acquires it.
    pushed: Vec<AtomicUsize>,
    ring: Notify,
}

impl Receiver {
    /// Does what `Mesh::flush` does, once for each message. The first `lazy` ones can wait.
    fn send(&self, sender: usize, messages: usize, lazy: usize) {
        for count in 1..=messages {
            self.pushed[sender].store(count, Release);
            if count <= lazy {
                self.waker.report_lazy_mail(1 << sender);
                continue;
            }
            self.waker.report_mail(1 << sender);
            if let Some(ring_fd) = self.waker.claim_wake_up() {
                assert_eq!(ring_fd, RING_FD);
                self.ring.notify();
            }
        }
    }

    /// Does what the event loop does, until it has got so many `messages` of each sender.
    fn receive(&self, messages: &[usize]) {
        let senders = |bits: CoreBits| (0..messages.len()).filter(move |sender| bits >> sender & 1 == 1);
        let mut popped = vec![0; messages.len()];
        self.waker.attach(RING_FD);
        while popped != messages {
            let is_quiet =
                || senders(self.waker.mail()).all(|at| self.pushed[at].load(Acquire) == popped[at]);
            match self.waker.announce_wait(is_quiet) {
                true => self.ring.wait(),
                // Loom would otherwise try for ever what happens if the next load is stale again.
                false => thread::yield_now(),
            }
            self.waker.end_wait();
            senders(self.waker.take_mail()).for_each(|at| popped[at] = self.pushed[at].load(Acquire));
        }
    }
}

/// Explores a core whose siblings send so many `messages` each, of which the first `lazy` can wait.
fn check(messages: &'static [usize], lazy: usize) {
    explore(if messages.len() > 1 { 2 } else { 3 }, move || {
        let pushed = messages.iter().map(|_| AtomicUsize::new(0)).collect();
        let receiver = Arc::new(Receiver { waker: CoreWaker::new(), pushed, ring: Notify::new() });
        let start = |sender: usize| {
            let receiver = receiver.clone();
            thread::spawn(move || receiver.send(sender, messages[sender], lazy))
        };
        let senders: Vec<_> = (0..messages.len()).map(start).collect();
        receiver.receive(messages);
        senders.into_iter().for_each(|sender| sender.join().unwrap());
    });
}

#[test]
fn every_message_of_one_sibling_arrives() {
    check(&[3], 0);
}

#[test]
fn a_message_that_can_wait_arrives_with_the_next() {
    check(&[2], 1);
}

#[test]
fn the_messages_of_two_siblings_arrive() {
    check(&[1, 1], 0);
}
