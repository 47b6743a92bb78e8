//! Lets the core that has run a request send the reply, so that the core of the connection need not wake up for it.
//!
//! When a client waits for a single reply, its core *delegates* that reply. From then on it neither writes to the socket nor
//! closes it, until it has withdrawn the delegation or has learned what a sibling has sent.

use std::mem;
use std::os::fd::{BorrowedFd, RawFd};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Mutex, MutexGuard, PoisonError};

use base::probe::{self, Mark};
use resp::{Proto, Reply};
use runtime::allocator::uncounted;
use smallvec::SmallVec;
use socket2::SockRef;

use crate::client::Clients;
use crate::client::assembly::Assembly;
use crate::client::connection::Client;
use crate::client::gather::confirming_cores;
use crate::client::held_replies::HeldReplies;
use crate::client::reply_queue::to_bytes;
use crate::mesh::frame::{self, Answer};
use crate::process::session::SessionId;

/// A core that waits for more replies than this hardly sleeps between them.
const DELEGATIONS_MAX: usize = 16;

/// For a longer reply, a wake-up is a small part of the cost.
const BYTES_MAX: usize = 16 * 1024;

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Open,
    /// A sibling is sending, and must wake the core afterwards if that `is_awaited`.
    Sending {
        is_awaited: bool,
    },
    /// It has sent so many bytes.
    Sent(usize),
}

/// Any core may free a part of it, so its memory is counted on none.
struct Delegation {
    session: SessionId,
    reply_seq: u32,
    socket: RawFd,
    state: State,
    /// What comes next on the socket: the replies before this one, and in the end what the socket did not take.
    output: Vec<u8>,
    /// For a reply in pieces: a copy of what has come so far.
    assembly: Option<Box<Assembly>>,
}

impl Delegation {
    fn end(self, client: &mut Client) {
        client.is_delegated = false;
        client.ready_mut().insert((0, 0), &self.output);
        uncounted(|| drop(self));
    }
}

/// The delegations of one core. They share their cache lines with nothing else.
#[derive(Default)]
#[repr(align(128))]
pub struct Delegations {
    has_sent: AtomicBool,
    all: Mutex<Vec<Delegation>>,
}

impl Delegations {
    fn lock(&self) -> MutexGuard<'_, Vec<Delegation>> {
        self.all.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Delegates the reply of the client at `index`, if nothing else is left to do for it.
    pub fn add(&self, clients: &mut Clients, index: u32, held: &HeldReplies) {
        let Some(client) = clients.get_mut(index).filter(|client| client.only_waits()) else { return };
        let queue = client.reply_queue.as_ref();
        let Some((reply_seq, assembly)) = queue.and_then(|queue| queue.only_entry(&client.reply)) else {
            return;
        };
        let own_len = client.ready().len() + assembly.map_or(0, Assembly::len);
        let is_held = own_len > 0 && client.must_hold(held, assembly.is_some_and(Assembly::is_tied));
        let mut all = self.lock();
        if is_held || own_len > BYTES_MAX || all.len() == DELEGATIONS_MAX {
            return;
        }
        uncounted(|| {
            let (output, assembly) = (to_bytes(client.ready()), assembly.map(|it| Box::new(it.copied())));
            let (session, socket) = (client.session, client.fd());
            all.push(Delegation { session, reply_seq, socket, state: State::Open, output, assembly });
        });
        drop(all);
        client.is_delegated = true;
        let buffer = client.ready_mut().take_front(usize::MAX).into_buffer();
        clients.give_buffer(buffer);
    }

    /// Returns false if the socket of `client` must be left alone until [`Delegations::take_sent`] returns its session.
    #[inline]
    pub fn withdraw(&self, client: &mut Client) -> bool {
        if client.is_delegated {
            let mut all = self.lock();
            let at = place_of(&all, client.session);
            match &mut all[at].state {
                State::Open => all.swap_remove(at).end(client),
                State::Sending { is_awaited } => {
                    probe::mark(Mark::CoreAwaitsSendOfSibling);
                    *is_awaited = true;
                }
                State::Sent(_) => {}
            }
        }
        !client.is_delegated
    }

    /// Whether [`Delegations::take_sent`] has something to do.
    #[inline]
    pub fn has_sent(&self) -> bool {
        self.has_sent.load(SeqCst)
    }

    /// Ends a delegation that a sibling has used. Returns its client, the position of the reply, and the bytes that were sent.
    pub fn take_sent(&self, clients: &mut Clients) -> Option<(SessionId, u32, usize)> {
        let mut all = self.lock();
        let sent = all.extract_if(.., |one| matches!(one.state, State::Sent(_))).next();
        let Some(sent @ Delegation { session, reply_seq, state: State::Sent(len), .. }) = sent else {
            self.has_sent.store(false, SeqCst);
            return None;
        };
        let client = clients.of_mut(session).expect("a client stays while its reply is delegated");
        sent.end(client);
        client.expect_commits(reply_seq, 0);
        client.activity.bytes_out += len as u64;
        Some((session, reply_seq, len))
    }

    /// On a sibling: takes the first reply off `frames`, which are for `core`, and sends it. `None` unless that reply is
    /// delegated and complete. Otherwise, whether `core` must wake up.
    pub fn send(&self, core: u16, frames: &mut &[u8]) -> Option<bool> {
        let (session, socket, output) = self.begin_send(core, frames)?;
        probe::mark(Mark::SiblingSendsReply);
        // SAFETY: the core of the client keeps the socket open until `end_send`.
        let socket = unsafe { BorrowedFd::borrow_raw(socket) };
        // After an error, that core tries again and handles it.
        let sent = SockRef::from(&socket).send_with_flags(&output, libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL);
        Some(self.end_send(session, output, sent.unwrap_or(0)))
    }

    /// Takes the delegation for the first reply in `frames`. Returns its client, its socket and all that is due there.
    fn begin_send(&self, core: u16, frames: &mut &[u8]) -> Option<(SessionId, RawFd, Vec<u8>)> {
        let mut rest = Some(*frames).filter(|rest| (1..=BYTES_MAX).contains(&rest.len()))?;
        let (index, generation, Answer::Reply(reply_seq, first)) = frame::read_reply(&mut rest) else {
            return None;
        };
        let (session, mut parts) = (SessionId { core, index, generation }, SmallVec::<_, 8>::from([first]));
        while let Some((seq, part)) = frame::next_reply(session, &mut rest) {
            parts.push((seq == reply_seq).then_some(part)?);
        }
        // An empty one stands for a reply that has come in a message of its own.
        if parts.iter().any(|part| part.is_empty() || confirming_cores(part).is_some()) {
            return None;
        }
        let mut all = self.lock();
        let open = all.iter_mut().find(|one| {
            (one.session, one.reply_seq, one.state) == (session, reply_seq, State::Open)
                && one.assembly.as_deref().map_or(1, Assembly::missing) == parts.len()
        })?;
        open.state = State::Sending { is_awaited: false };
        let (socket, mut output, assembly) = (open.socket, mem::take(&mut open.output), open.assembly.take());
        drop(all);
        *frames = rest;
        uncounted(|| match assembly {
            None => output.extend_from_slice(first),
            Some(mut assembly) => {
                let add = |part: &&[u8]| assembly.add(Reply::from_encoded(part.to_vec(), Proto::default()));
                parts.iter().find_map(add).expect("no piece is missing").copy_to(&mut output);
            }
        });
        Some((session, socket, output))
    }

    /// Notes that `len` bytes of `output` were sent. Returns whether the core of the client must wake up.
    fn end_send(&self, session: SessionId, mut output: Vec<u8>, len: usize) -> bool {
        output.drain(..len);
        if !output.is_empty() {
            probe::mark(Mark::SendOfSiblingIsPartial);
        }
        let mut all = self.lock();
        let at = place_of(&all, session);
        let must_wake = all[at].state == State::Sending { is_awaited: true } || !output.is_empty();
        (all[at].state, all[at].output) = (State::Sent(len), output);
        self.has_sent.store(true, SeqCst);
        must_wake
    }
}

fn place_of(all: &[Delegation], session: SessionId) -> usize {
    all.iter().position(|one| one.session == session).expect("only its client ends a delegation")
}

impl Client {
    /// Whether it has sent no further request, nothing is on its way to it, and it gets replies as they are. Messages must
    /// keep their places among the replies, so a client that can get any is left out. Invalidations pin their receiver.
    fn only_waits(&self) -> bool {
        let gets_messages = self.is_subscriber() || self.is_monitor() || self.is_pinned();
        self.may_run()
            && !(self.has_input() || self.is_sending())
            && !(gets_messages || self.endpoint.tls || self.is_relayed())
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::os::unix::net::UnixStream;

    use super::*;
    use crate::client::gather::confirmation;
    use crate::client::held_replies::Source;
    use crate::core::Core;
    use crate::ingress::{note_sent_replies, take_replies};
    use crate::process::listeners::ListenerKind;

    /// Two cores, of which the first owns `b` and has a client, and the second owns `a`.
    struct Pair {
        home: Core,
        sibling: Core,
        index: u32,
        peer: UnixStream,
    }

    impl Pair {
        fn new() -> Pair {
            let cores = Core::siblings_for_test(2, |config| config.ringmaster.ingress_port = 1);
            let [mut home, mut sibling] = cores.try_into().ok().unwrap();
            home.update_gate();
            sibling.update_gate();
            let (index, (own, peer)) = (home.connect_to(ListenerKind::Ingress), UnixStream::pair().unwrap());
            peer.set_nonblocking(true).unwrap();
            home.clients.get_mut(index).unwrap().endpoint.descriptor = own.into();
            Pair { home, sibling, index, peer }
        }

        fn client(&mut self) -> &mut Client {
            self.home.clients.get_mut(self.index).unwrap()
        }

        /// Has the first core receive `lines`, and try to delegate the reply. Returns the frames that the sibling answers.
        fn request(&mut self, lines: &str) -> Vec<u8> {
            let mut client = self.home.clients.take_at(self.index).unwrap();
            self.home.receive(&mut client, (lines.replace(';', "\r\n") + "\r\n").as_bytes());
            self.home.clients.put(client);
            let Core { shared, clients, held_replies, mesh, .. } = &mut self.home;
            shared.delegations[0].add(clients, self.index, held_replies);
            mesh.send_early();
            self.sibling.handle_messages();
            mem::take(self.sibling.mesh.replies(0).unwrap())
        }

        fn send(&self, mut frames: &[u8]) -> Option<bool> {
            self.home.shared.delegations[0].send(0, &mut frames)
        }

        fn withdraw(&mut self) -> bool {
            self.home.shared.clone().delegations[0].withdraw(self.client())
        }

        fn received(&mut self) -> String {
            let mut text = Vec::new();
            self.peer.read_to_end(&mut text).expect_err("the connection stays open");
            String::from_utf8(text).unwrap().trim_end().replace("\r\n", " ")
        }
    }

    #[test]
    fn a_sibling_sends_all_that_is_due_and_the_own_core_sends_nothing() {
        let mut pair = Pair::new();
        for (lines, expected) in [
            ("INCR a", ":1"),
            ("MULTI;INCR b;INCR a;EXEC", "+OK +QUEUED +QUEUED *2 :1 :2"),
            ("MGET a b a", "*3 $1 2 $1 1 $1 2"),
        ] {
            let (frames, before) = (pair.request(lines), pair.client().totals().1);
            assert_eq!((pair.send(&frames), pair.send(&frames)), (Some(false), None));
            assert!(!pair.withdraw() && !pair.client().has_to_send());
            note_sent_replies(&mut pair.home);
            assert!(pair.withdraw() && pair.client().is_answered());
            assert_eq!(pair.received(), expected);
            assert_eq!(pair.client().totals().1 - before, expected.replace(' ', "\r\n").len() as u64 + 2);
        }
    }

    #[test]
    fn a_core_that_needs_the_socket_during_the_send_is_woken_after_it() {
        let mut pair = Pair::new();
        let (frames, shared) = (pair.request("INCR a"), pair.home.shared.clone());
        let (session, _, output) = shared.delegations[0].begin_send(0, &mut &frames[..]).unwrap();
        pair.client().shut();
        assert!(!pair.withdraw() && !shared.delegations[0].has_sent());
        assert!(shared.delegations[0].end_send(session, output, b":1\r\n".len()));
        note_sent_replies(&mut pair.home);
        assert!(pair.withdraw());
    }

    #[test]
    fn a_withdrawn_reply_follows_those_that_were_delegated_with_it() {
        let mut pair = Pair::new();
        let frames = pair.request("MULTI;INCR b;INCR a;EXEC");
        take_replies(&mut pair.home, &frames);
        assert!(!pair.client().has_to_send() && pair.withdraw() && pair.send(&frames).is_none());
        assert_eq!(pair.home.output(pair.index), "+OK +QUEUED +QUEUED *2 :1 :1");
    }

    #[test]
    fn what_the_socket_does_not_take_comes_before_later_output() {
        let mut pair = Pair::new();
        let mut own = UnixStream::from(pair.client().endpoint.descriptor.try_clone().unwrap());
        own.set_nonblocking(true).unwrap();
        while own.write(&[b' '; 4096]).is_ok() {}
        let frames = pair.request("INCR a");
        assert_eq!(pair.send(&frames), Some(true));
        pair.client().push(|reply| reply.simple("later"));
        assert!(!pair.client().has_to_send());
        note_sent_replies(&mut pair.home);
        assert_eq!(pair.home.output(pair.index), ":1 +later");
    }

    #[test]
    fn a_part_that_has_run_on_the_own_core_waits_for_the_logs_of_that() {
        for (source, lines, is_sent) in [
            (Source::Aof, "INCR a", true),
            (Source::Aof, "MSET a 1 b 1", false),
            (Source::Stream, "MGET a b", false),
            (Source::SiblingAofs, "MGET a b", false),
            (Source::SiblingAofs, "MSET a 1 b 1", true),
        ] {
            let mut pair = Pair::new();
            pair.home.held_replies.require(source, 1);
            let frames = pair.request(lines);
            assert_eq!(pair.send(&frames).is_some(), is_sent, "{source:?} {lines}");
        }
    }

    #[test]
    fn only_a_whole_reply_with_nothing_around_it_is_sent() {
        for lines in ["INCR a;PING", "CLIENT REPLY OFF;INCR a", "HELLO 3;SUBSCRIBE c;INCR a"] {
            let mut pair = Pair::new();
            let frames = pair.request(lines);
            assert!(!frames.is_empty() && pair.send(&frames).is_none(), "{lines}");
        }
        let mut pair = Pair::new();
        let frames = pair.request("INCR a");
        for other in [confirmation(2), Reply::default()] {
            let mut first = Vec::new();
            frame::write_reply(&mut first, pair.client().session, 0, &other);
            assert_eq!([pair.send(&first), pair.send(&[&first[..], &frames].concat())], [None, None]);
        }
        assert_eq!(pair.send(&frames), Some(false));
    }
}
