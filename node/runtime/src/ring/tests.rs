//! Tests of the client ring. Each runs on epoll, and on io_uring where that is allowed.

use std::io::{Read, Write};
use std::os::fd::AsRawFd;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixListener, UnixStream};
use std::time::Instant;
use std::{iter, thread};

use super::uring::COMPLETIONS;
use super::*;

const LONG: Duration = Duration::from_secs(600);

/// Runs `test` with a ring of each kind, each on a thread of its own.
pub fn with_each_ring(test: impl Fn(ClientRing) + Sync) {
    for api in [Api::IoUring, Api::Epoll] {
        if let Some(Err(e)) = (api == Api::IoUring).then(|| try_io_uring(1)) {
            let name = thread::current().name().unwrap_or_default().to_owned();
            // `eprintln!` would be hidden unless the test fails.
            writeln!(io::stderr(), "NOT RUN on io_uring: {name}: {e}").unwrap();
            continue;
        }
        thread::scope(|scope| {
            let thread = thread::Builder::new().name(api.name().to_owned());
            thread.spawn_scoped(scope, || test(ClientRing::new(api).unwrap())).unwrap();
        });
    }
}

/// Lets `ring` receive from `count` sockets. Returns both ends of each.
fn receiving(ring: &mut ClientRing, count: u32) -> (Vec<UnixStream>, Vec<UnixStream>) {
    let (ours, theirs): (Vec<_>, Vec<_>) = (0..count).map(|_| UnixStream::pair().unwrap()).unzip();
    (0..count)
        .zip(&ours)
        .for_each(|(index, socket)| ring.recv(Token::of(Op::Recv, index), socket.as_raw_fd()));
    ring.enter(Wait::No).unwrap();
    (ours, theirs)
}

fn wait(wanted: usize, window: u32) -> Wait {
    Wait::For { wanted, window, limit: LONG }
}

fn completions(ring: &mut ClientRing) -> usize {
    iter::from_fn(|| ring.next_completion()).count()
}

/// Waits for a completion of `op`.
fn next(ring: &mut ClientRing, op: Op) -> Completion {
    loop {
        match ring.next_completion() {
            Some(completion) if completion.token.op == op => return completion,
            Some(other) => ring.release(&other),
            None => ring.enter(wait(1, 0)).unwrap(),
        }
    }
}

fn fill(mut socket: &UnixStream) {
    socket.set_nonblocking(true).unwrap();
    while socket.write(&[0; 1024]).is_ok() {}
}

#[test]
fn several_receives_are_waited_for_within_the_window() {
    with_each_ring(|mut ring| {
        let (_ours, mut theirs) = receiving(&mut ring, 2);
        let wanted =
            if matches!(&ring.driver, Driver::Uring(uring) if uring.has_min_timeout) { 2 } else { 1 };
        let sender = thread::spawn(move || {
            theirs.iter_mut().for_each(|socket| socket.write_all(b"x").unwrap());
            theirs
        });
        ring.enter(wait(2, 600_000_000)).unwrap();
        assert!(completions(&mut ring) >= wanted);
        sender.join().unwrap();
    });
}

#[test]
fn one_is_enough_when_the_window_is_over() {
    with_each_ring(|mut ring| {
        let (_ours, mut theirs) = receiving(&mut ring, 2);
        theirs[0].write_all(b"x").unwrap();
        ring.enter(wait(2, 1)).unwrap();
        assert_eq!(completions(&mut ring), 1);
    });
}

#[test]
fn no_wait_sleeps_on_deferred_work() {
    with_each_ring(|mut ring| {
        let ((_ours, mut theirs), limit) = (receiving(&mut ring, 200), Duration::from_secs(30));
        for wait in
            [Wait::No, Wait::For { wanted: 1, window: 0, limit }, Wait::For { wanted: 8, window: 50, limit }]
        {
            theirs.iter_mut().for_each(|socket| socket.write_all(b"x").unwrap());
            let (start, mut received) = (Instant::now(), 0);
            while received < theirs.len() {
                ring.enter(wait).unwrap();
                while let Some(completion) = ring.next_completion() {
                    received += ring.bytes(&completion).len();
                    ring.release(&completion);
                }
                assert!(start.elapsed() < limit, "{wait:?} after {received} receives");
            }
        }
    });
}

#[test]
fn a_wait_lasts_until_its_limit() {
    with_each_ring(|mut ring| {
        for limit in [300, 2500].map(Duration::from_micros) {
            let start = Instant::now();
            ring.enter(Wait::For { wanted: 1, window: 0, limit }).unwrap();
            assert!(start.elapsed() >= limit);
        }
    });
}

/// A long reply queues its next send in every iteration. That must not keep the other clients waiting.
#[test]
fn a_finished_send_is_reported_while_the_next_is_queued() {
    with_each_ring(|mut ring| {
        let (ours, _theirs) = receiving(&mut ring, 2);
        // SAFETY: the bytes are a constant.
        let send = |ring: &mut ClientRing, at: usize| unsafe {
            ring.send(Token::of(Op::Send, at as u32), ours[at].as_raw_fd(), b"x", true)
        };
        send(&mut ring, 0);
        ring.enter(Wait::No).unwrap();
        assert_eq!(completions(&mut ring), 0);
        send(&mut ring, 1);
        assert_eq!([(); 2].map(|()| ring.next_sent().map(|token| token.index)), [Some(0), None]);
    });
}

#[test]
fn all_incomplete_sends_are_known_before_any_counts_as_finished() {
    with_each_ring(|mut ring| {
        let (full, _unread) = UnixStream::pair().unwrap();
        fill(&full);
        let count = 3 * COMPLETIONS as usize + 1;
        for index in 0..count {
            // SAFETY: the bytes are a constant.
            unsafe { ring.send(Token::of(Op::Send, index as u32), full.as_raw_fd(), b"x", true) };
        }
        ring.enter(Wait::No).unwrap();
        assert_eq!(ring.next_sent(), None);
        let results: Vec<i32> = iter::from_fn(|| ring.next_completion()).map(|done| done.result).collect();
        assert_eq!(results.iter().filter(|result| **result == -libc::EAGAIN).count(), count);
        assert_eq!(iter::from_fn(|| ring.next_sent()).count(), count);
    });
}

#[test]
fn a_send_waits_for_room_while_its_socket_receives_and_after_that_is_cancelled() {
    with_each_ring(|mut ring| {
        let (ours, mut theirs) = receiving(&mut ring, 1);
        let fd = ours[0].as_raw_fd();
        fill(&ours[0]);
        // SAFETY: the bytes are a constant.
        unsafe { ring.send(Token::of(Op::Send, 0), fd, b"xy", false) };
        theirs[0].write_all(b"a").unwrap();
        let received = next(&mut ring, Op::Recv);
        assert_eq!((ring.bytes(&received), received.more), (&b"a"[..], true));
        ring.release(&received);
        ring.cancel_recv(received.token, fd);
        assert_eq!(next(&mut ring, Op::Recv).result, -libc::ECANCELED);
        theirs[0].write_all(b"b").unwrap();
        theirs[0].set_nonblocking(true).unwrap();
        while theirs[0].read(&mut [0; 4096]).is_ok() {}
        assert_eq!(next(&mut ring, Op::Send).result, 2);
        assert_eq!((&ours[0]).read(&mut [0; 2]).unwrap(), 1, "what came later is left for the next reader");
    });
}

#[test]
fn an_accept_ends_when_its_listener_is_shut_down() {
    let address = SocketAddr::from_abstract_name(format!("ringmaster-ring-{}", std::process::id())).unwrap();
    let mut ring = ClientRing::new(Api::Epoll).unwrap();
    let listener = UnixListener::bind_addr(&address).unwrap();
    ring.accept(Token::of(Op::Accept, 0), listener.as_raw_fd());
    ring.enter(Wait::No).unwrap();
    socket2::SockRef::from(&listener).shutdown(std::net::Shutdown::Both).unwrap();
    let end = next(&mut ring, Op::Accept);
    assert_eq!((end.result, end.more), (-libc::EINVAL, false));
}

#[test]
fn sockets_that_send_much_leave_room_for_the_last() {
    let mut ring = ClientRing::new(Api::Epoll).unwrap();
    let (_ours, theirs) = receiving(&mut ring, 40);
    theirs.iter().for_each(fill);
    ring.enter(Wait::No).unwrap();
    assert_eq!(iter::from_fn(|| ring.next_completion()).filter(|done| done.result >= 8192).count(), 40);
}

#[test]
fn many_fsyncs_all_end() {
    with_each_ring(|mut ring| {
        let folder = std::fs::File::open(std::env::temp_dir()).unwrap();
        // More than the threads of epoll take.
        (0..100).for_each(|index| ring.sync_all(Token::of(Op::Sync, index), folder.as_raw_fd()));
        (0..100).for_each(|_| assert_eq!(next(&mut ring, Op::Sync).result, 0));
    });
}
