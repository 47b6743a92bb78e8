//! Ties the cores that write the stream of the process to its *senders*, the cores that have the connections of its replicas.
//!
//! A sender may be busy with a slow command. If the others went on acknowledging writes, a crash would lose all of them.
//! So a sender is *overdue* when it has not looked at a change for [`PATIENCE`], and at once if it was stuck before. The
//! cores that write then send in its place. If they cannot, their replies wait until it has looked. That is enough: as in
//! Redis, no reply waits for a replica that reads slowly.
//!
//! A change wakes the senders. While changes follow closely on each other, a sender polls instead, which saves most
//! wake-ups and sends.

use std::sync::Arc;
use std::time::{Duration, Instant};

use base::probe::{self, Mark};
use replication::Backlog;
use socket2::Socket;

use crate::replication::replicas::{Replica, ReplicaState};

/// For how long writes are acknowledged without being sent.
const PATIENCE: Duration = Duration::from_millis(1);

/// The longest sleep of a sender that polls.
pub(super) const POLL: Duration = Duration::from_micros(400);

/// How a sender keeps up with the stream for one replica.
#[derive(Debug, Clone, Default)]
pub(super) struct Attention {
    /// The number and the time of the first change that the sender has not seen.
    unseen: Option<(u64, Instant)>,
    /// It was stuck already when that change was made.
    was_stuck: bool,
    /// When the sender last found a change of another core.
    found_at: Option<Instant>,
    is_polling: bool,
    /// The connection, if other cores can send on it. A TLS session belongs to the sender.
    socket: Option<Arc<Socket>>,
    /// The sender has given the kernel all that it has taken from the stream.
    pub(super) is_drained: bool,
    /// Other cores have sent in its place since it last looked.
    is_replaced: bool,
}

impl Attention {
    pub(super) fn new(socket: Option<Socket>) -> Attention {
        Attention { socket: socket.map(Arc::new), ..Attention::default() }
    }

    /// Another core has made `change`. Returns whether it must wake the sender.
    pub(super) fn note(&mut self, change: u64, now: Instant, is_stuck: impl FnOnce() -> bool) -> bool {
        if self.unseen.is_none() {
            self.was_stuck = self.is_replaced || is_stuck();
        }
        self.unseen.get_or_insert((change, now)).0 == change && !self.is_polling && !self.is_replaced
    }

    /// The sender looks at the stream, and begins to poll if that pays.
    pub(super) fn look(&mut self, now: Instant, may_poll: bool, is_polling: &mut bool) {
        if let Some((_, since)) = self.unseen.take() {
            *is_polling |=
                may_poll && self.found_at.replace(now).is_some_and(|before| since < before + POLL / 2);
        }
        (self.is_polling, self.is_replaced) = (*is_polling, false);
    }
}

/// The last change that may be acknowledged, if the sender of `replica` is overdue.
pub(super) fn limit(replica: &Replica, now: Instant) -> Option<u64> {
    let (change, since) = replica.attention.unseen?;
    let is_overdue = replica.attention.was_stuck || now > since + PATIENCE;
    (replica.stage == ReplicaState::Online && is_overdue).then_some(change - 1)
}

/// Sends the stream to `replica` in place of an overdue sender, as far as the socket takes it. Returns the number of bytes, or
/// `None` if that is not necessary or not possible.
pub(super) fn replace(replica: &mut Replica, backlog: &Backlog, now: Instant) -> Option<u64> {
    let may_send =
        replica.attention.is_drained && limit(replica, now).is_some() && backlog.holds(replica.cursor);
    let socket = replica.attention.socket.as_ref().filter(|_| may_send)?;
    let start = replica.cursor;
    for (bytes, _) in backlog.read(start, usize::MAX).filter(|(bytes, _)| !bytes.is_empty()) {
        // The sender meets the same error, and closes the connection.
        let sent = socket.send_with_flags(bytes, libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL).unwrap_or(0);
        replica.cursor += sent as u64;
        if sent < bytes.len() {
            return Some(replica.cursor - start);
        }
    }
    probe::mark(Mark::SenderIsReplaced);
    (replica.attention.unseen, replica.attention.is_replaced) = (None, true);
    Some(replica.cursor - start)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether each of the changes at these microseconds wakes a sender that looks at once.
    fn wakes(times: [u64; 4]) -> [bool; 4] {
        let (mut attention, mut is_polling, start) = (Attention::default(), false, Instant::now());
        times.map(|time| {
            let now = start + Duration::from_micros(time);
            let wakes = attention.note(time, now, || false);
            attention.look(now, true, &mut is_polling);
            wakes
        })
    }

    #[test]
    fn a_sender_polls_only_for_frequent_changes() {
        assert_eq!(wakes([1000, 2000, 3000, 4000]), [true; 4]);
        assert_eq!(wakes([10, 20, 30, 40]), [true, true, false, false]);
    }
}
