//! On the master: a client that another member relays. It is served like any other, but its output goes in frames.

use acl::UserId;
use base::NodeId;
use base::probe::{self, Mark};
use resp::{ParsedReply, Proto, Reply};
use socket2::SockRef;

use crate::client::Clients;
use crate::client::activity::Activity;
use crate::client::connection::{Client, Closing};
use crate::client::options::{Options, ReplyMode};
use crate::client::permissions::Login;
use crate::client::relayed::{Relayed, frame};
use crate::client::wait::Wait;

/// What becomes of the next reply of a guest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Delivery {
    Usual,
    /// It may reach nobody: the member has stopped answering since the last request.
    CutOff,
    /// It must not leave; see [`Clients::close_unconfirmed`].
    Unconfirmed,
    /// It was turned into a push; see [`Client::undo_pop`].
    Undone,
}

impl Delivery {
    pub(super) fn set_cut_off(&mut self, is_cut_off: bool) {
        if *self <= Delivery::CutOff {
            *self = if is_cut_off { Delivery::CutOff } else { Delivery::Usual };
        }
    }
}

/// What the master knows of its link.
pub(in crate::client) struct Guest {
    member: NodeId,
    pub(super) delivery: Delivery,
    /// Its member serves reads.
    has_replica: bool,
    /// Its member is on this host.
    pub(in crate::client) is_local: bool,
    /// The bytes of requests so far. The relay sends none before it has the replies to its greeting, which have no frames.
    pub(super) received: u64,
    /// What the last state in a frame was made of.
    told: Option<(UserId, Proto, Options)>,
    /// Once its requests are returned: the bytes of replies that its output has before them.
    pub(super) replies_left: Option<usize>,
}

impl Client {
    /// Makes a link stand for the client with these addresses.
    pub fn become_guest(&mut self, member: NodeId, peer: &str, local: &str, has_replica: bool) {
        let guest = Guest {
            member,
            delivery: Delivery::Usual,
            has_replica,
            is_local: self.is_local(),
            received: 0,
            told: None,
            replies_left: None,
        };
        self.set_guest(Some(guest));
        (self.endpoint.peer, self.endpoint.local) = (peer.into(), local.into());
        self.activity = Activity::new(self.created_ms());
    }

    pub(in crate::client) fn guest(&self) -> Option<&Guest> {
        if let Relayed::Guest(guest) = self.relayed.as_deref()? { Some(guest) } else { None }
    }

    /// A copy for another core. It holds no memory.
    pub(in crate::client) fn moving_guest(&self) -> Option<Guest> {
        self.guest().map(|guest| Guest { told: None, ..*guest })
    }

    pub(in crate::client) fn set_guest(&mut self, guest: Option<Guest>) {
        self.relayed = guest.map(|guest| Box::new(Relayed::Guest(guest)));
    }

    /// Whether another member relays it.
    #[inline]
    pub fn is_guest(&self) -> bool {
        self.guest().is_some()
    }

    /// Whether that member serves reads.
    pub fn has_own_replica(&self) -> bool {
        self.guest().is_some_and(|guest| guest.has_replica)
    }

    /// Whether its request pushes back what it has popped. To refuse that would lose the element.
    #[inline]
    pub fn undoes_pop(&self) -> bool {
        self.delivery() == Delivery::Undone
    }

    #[inline]
    fn delivery(&self) -> Delivery {
        self.guest().map_or(Delivery::Usual, |guest| guest.delivery)
    }

    /// Sends its requests back to its member, and all that are still to come.
    pub fn return_requests(&mut self) {
        let (replies, requests) = (self.unsent() - self.sending_len(), self.take_received());
        if let Some(Relayed::Guest(guest)) = self.relayed.as_deref_mut() {
            (guest.replies_left, self.wait) = (Some(replies), Wait::Relay);
            self.reply.raw(&requests);
        }
    }

    /// Whether `output`, which was just taken for a send, must not leave. The guest then closes.
    pub(in crate::client) fn withholds(&mut self, output: &Reply) -> bool {
        if self.delivery() == Delivery::Usual || output.is_empty() {
            return false;
        }
        if self.undo_pop(output).is_none() && self.delivery() == Delivery::Unconfirmed {
            self.shut();
        }
        self.delivery() != Delivery::CutOff
    }

    /// The push that undoes its last command, if that is a blocking pop. After CLIENT REPLY, the last reply may be that of
    /// another command.
    fn opposite_push(&self) -> Option<&'static [u8]> {
        match self.last_command().filter(|_| !self.was_muted)?.name {
            "blpop" => Some(b"LPUSH"),
            "brpop" => Some(b"RPUSH"),
            _ => None,
        }
    }

    /// If `output` has the element of a blocking pop that would reach nobody: has the guest push it back instead, and close.
    /// Otherwise each worker that waits behind a silent member would lose a job.
    fn undo_pop(&mut self, output: &Reply) -> Option<()> {
        let push =
            self.opposite_push().filter(|_| self.is_answered() && !self.has_input() && !self.is_waiting())?;
        let (mut bytes, mut request) = (Vec::new(), Vec::new());
        output.copy_to(&mut bytes);
        let reply = ParsedReply::of(&bytes).filter(|reply| reply.raw().len() == bytes.len())?;
        let [key, element] = Vec::from_iter(reply.elements().filter_map(ParsedReply::string))[..] else {
            return None;
        };
        let Relayed::Guest(guest) = self.relayed.as_deref_mut()? else { return None };
        guest.delivery = Delivery::Undone;
        probe::mark(Mark::PopOfLostGuestIsUndone);
        resp::write_command(&mut request, [push, key, element].iter());
        self.append_input(&request);
        // A worker may be allowed to pop, but not to push.
        self.login = Login::trusted(self.user().clone());
        (self.options.reply_mode, self.closing) = (ReplyMode::Off, Closing::AfterRequests);
        Some(())
    }

    /// Makes a frame of `output`, which was just taken for a send, if it is a guest.
    pub(in crate::client) fn put_in_frame(&mut self, output: &mut Reply) {
        let Some(guest) = self.guest().filter(|guest| guest.received > 0 && !output.is_empty()) else {
            return;
        };
        let is_idle = self.is_open() && !self.is_waiting() && !self.has_input() && self.is_portable();
        let is_settled = self.is_answered() && (is_idle || guest.replies_left.is_some());
        let (user, proto) = (self.user().id(), self.proto());
        let is_told =
            guest.told.as_ref().is_some_and(|told| (told.0, told.1, &told.2) == (user, proto, &self.options));
        let state = if is_settled && !is_told { self.state() } else { Vec::new() };
        let Some(Relayed::Guest(guest)) = self.relayed.as_deref_mut() else { return };
        let replies = guest.replies_left.unwrap_or(usize::MAX).min(output.len());
        guest.replies_left = guest.replies_left.map(|left| left - replies);
        let lengths = [state.len(), replies, output.len() - replies];
        if !state.is_empty() {
            guest.told = Some((user, proto, self.options.clone()));
            output.insert((0, 0), &state);
        }
        output.insert((0, 0), &frame::header(lengths, if is_settled { guest.received } else { 0 }));
    }

    /// Before its socket is shut down: has its member close the client too, if it is a guest.
    pub(in crate::client) fn say_farewell(&mut self) {
        if self.sending.is_none() && self.guest().is_some_and(|guest| guest.replies_left.is_none()) {
            match &mut self.endpoint.secure {
                Some(secure) => secure.put(frame::FAREWELL),
                // An error means that the member is gone, or has not read the last replies.
                None => {
                    let flags = libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL;
                    let _ = SockRef::from(&self.endpoint.descriptor).send_with_flags(frame::FAREWELL, flags);
                }
            }
        }
    }
}

impl Clients {
    /// Closes a client whose replies the replicas will not confirm. A relayed worker stays until its reply is here, to push
    /// its job back.
    pub fn close_unconfirmed(&mut self, index: u32) {
        let worker =
            self.get_mut(index).filter(|client| client.opposite_push().is_some() && client.sending.is_none());
        match worker.and_then(|client| client.relayed.as_deref_mut()) {
            Some(Relayed::Guest(guest)) => guest.delivery = guest.delivery.max(Delivery::Unconfirmed),
            _ => self.close(index),
        }
    }

    /// Notes that `member` has stopped answering, or answers again.
    pub fn set_guests_cut_off(&mut self, member: NodeId, is_cut_off: bool) {
        for client in self.table.iter_mut() {
            if let Some(Relayed::Guest(guest)) = client.relayed.as_deref_mut()
                && guest.member == member
            {
                guest.delivery.set_cut_off(is_cut_off);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::Core;

    /// The list `a` after a worker has sent `requests`, and its reply with a job of that list was not confirmed.
    fn list_after(requests: &[&str]) -> String {
        let core = &mut Core::for_test();
        let (worker, other, member) = (core.connect(), core.connect(), core.cluster.myself().id);
        core.clients.get_mut(worker).unwrap().become_guest(member, "", "", false);
        core.request(other, "RPUSH a job");
        requests.iter().for_each(|request| drop(core.request(worker, request)));
        core.clients.close_unconfirmed(worker);
        let reply = Reply::from_encoded(b"*2\r\n$1\r\na\r\n$3\r\njob\r\n".to_vec(), Proto::Resp2);
        assert!(
            core.clients.get_mut(worker).is_some_and(|client| client.is_closed() || client.withholds(&reply))
        );
        core.request(worker, "RPUSH a unchecked");
        core.clients.queue_flush(worker);
        core.resume_clients();
        core.request(other, "LRANGE a 0 -1")
    }

    #[test]
    fn a_worker_that_pushes_its_job_back_runs_nothing_else() {
        assert_eq!(list_after(&["BRPOP a 0"]), "*1 $3 job");
    }

    #[test]
    fn the_reply_of_another_command_is_not_pushed() {
        assert_eq!(
            list_after(&["RPUSH b a job", "LRANGE b 0 1", "CLIENT REPLY SKIP", "BRPOP b 0"]),
            "*1 $3 job"
        );
    }
}
