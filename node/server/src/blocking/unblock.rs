//! Ends the waits of blocked clients: runs their commands again when their keys are written, and replies on timeout.

use base::key_slot;
use commands::{Args, Error, TimeoutReply};
use resp::Reply;
use smallvec::SmallVec;

use crate::blocking::{Blocked, Spread};
use crate::client::exec_context::ExecContext;
use crate::client::postponed::Held;
use crate::command::Demand;
use crate::core::Core;
use crate::mesh::message::Message;
use crate::mesh::sized_message::SizedMessage;
use crate::process::session::SessionId;

/// How a wait has ended, for the statistics.
#[derive(Clone, Copy, PartialEq)]
pub enum WaitResult {
    /// The command ran and was counted. The time of its earlier runs must be added.
    Ran,
    /// Its user may no longer run it.
    Refused,
    /// It did not run again, because of a timeout or CLIENT UNBLOCK. `failed`: the reply is an error.
    Cancelled { failed: bool },
}

impl Core {
    /// Runs the commands of clients that are blocked on written keys, until there is no written key left. Within EXEC,
    /// a script or a unit this waits for the end.
    #[inline]
    pub fn serve_blocked(&mut self) {
        if self.blocked.has_due()
            && !self.coordinator.is_open
            && !self.coordinator.is_held
            && self.serve_waits_in_one_slot()
            && self.begin_unit(true).is_ok()
        {
            self.end_unit(true);
        }
    }

    /// Serves blocked clients in their order. Returns true if it stopped at one that is spread, which takes a unit.
    pub fn serve_waits_in_one_slot(&mut self) -> bool {
        // A transaction or a suspended script may still change these keys.
        if !self.blocked.has_due() || self.scripting.is_busy() || self.in_batch() {
            return false;
        }
        // The command that wrote the key may have taken long, so the key may have expired by now.
        self.env.update_clock();
        while let Some((session, key)) = self.blocked.next_due() {
            let Some(key) = key else { return true };
            let can_serve = self.can_serve(session, &key);
            if can_serve && self.blocked.get(session).is_some_and(|blocked| blocked.spread != Spread::No) {
                return true;
            }
            self.blocked.take_due();
            if can_serve {
                self.rerun_blocked(session);
            }
        }
        false
    }

    /// Removes the blocked command of a client, and has its copies removed. A copy stays until its own wait ends.
    pub fn remove_blocked(&mut self, session: SessionId) -> Option<Blocked> {
        match &self.blocked.get(session)?.spread {
            Spread::No => {}
            Spread::Copy(_) => return None,
            Spread::Home(number, copies) => {
                for core in copies {
                    self.mesh.send_in_order(*core, SizedMessage::new(|| Message::EndWait(session, *number)));
                }
            }
        }
        self.blocked.remove(session)
    }

    /// Whether `key` now has a value that the client's command waits for.
    fn can_serve(&mut self, session: SessionId, key: &[u8]) -> bool {
        let Some(blocked) = self.blocked.get(session) else { return false };
        let kind =
            self.data.keys.get_in(blocked.context.db, key_slot(key), key).map(|entry| entry.value_type());
        blocked.accepts_type(kind)
    }

    /// Whether a blocked command must not run now: its slot is being migrated, it is paused, or a script is suspended.
    pub fn holds_back(&self, blocked: &Blocked) -> bool {
        let is_migrating = self.migration.migrate.migrating_keys.holds_slot(blocked.slot);
        self.check_owner(Demand::resumed(blocked.command), is_migrating).is_err()
    }

    /// Runs the command of a blocked client again. The client gets its reply, or stays blocked and keeps its place.
    pub fn rerun_blocked(&mut self, session: SessionId) {
        let Some(blocked) = self.blocked.get(session).filter(|blocked| blocked.spread == Spread::No) else {
            return;
        };
        if self.holds_back(blocked) {
            return self.postponed.push(Held::Wait(session));
        }
        let (command, slot, proto, context) = (blocked.command, blocked.slot, blocked.proto, blocked.context);
        let args: Vec<bytes::Bytes> = blocked.args.clone();
        let words: SmallVec<[&[u8]; 12]> = args.iter().map(|arg| &arg[..]).collect();
        let (args, request_bytes) = (Args::from_buffers(&words, &args), blocked.bytes);
        if self.follow_migrated_keys(session, slot, &args) {
            return;
        }
        let mut reply = Reply::new(proto);
        let mark = reply.mark();
        let interrupted = self.telemetry.slot_stats.begin(request_bytes);
        let noted = self.telemetry.commandlog.mark();
        self.begin_resumed(session);
        self.hold_invalidations(session);
        let (outcome, end) = match self.permit_session(context, command, &args) {
            Ok(()) => (self.run_data(&mut reply, command, &args, Some(slot), context), WaitResult::Ran),
            Err(error) => (self.reject_command(command, error), WaitResult::Refused),
        };
        if let Err(error) = outcome {
            self.fail_import_of(session, &error);
            self.fail(&mut reply, mark, &error);
        }
        self.set_log_client(session, noted);
        if !reply.is_empty() {
            self.finish_blocked(session, &reply, end);
        }
        self.release_invalidations();
        self.end_resumed();
        self.telemetry.slot_stats.resume(interrupted);
    }

    /// Ends the wait of a client that was killed, so that it takes nothing before it is removed.
    pub fn abandon_wait(&mut self, index: u32) {
        let session = self.session_at(index);
        self.unblock(session, false);
        if self.clients.table.get(index).is_some_and(|client| client.awaits_sibling) {
            for core in self.mesh.siblings() {
                self.mesh.send_in_order(
                    core,
                    SizedMessage::new(|| Message::Unblock { session, with_error: false }),
                );
            }
        }
    }

    /// Whether a client is blocked here on something that may never happen. MIGRATE and RESTORE are excluded, because
    /// their waits end by themselves.
    pub fn can_unblock(&self, session: SessionId) -> bool {
        self.replication.waits.holds(session)
            || self
                .blocked
                .get(session)
                .is_some_and(|blocked| blocked.payload().is_none() && !blocked.is_copy())
    }

    /// CLIENT UNBLOCK: ends a client's wait, if it is blocked here.
    pub fn unblock(&mut self, session: SessionId, with_error: bool) {
        if !self.can_unblock(session) {
            return;
        }
        let error = Error::new("UNBLOCKED client unblocked via CLIENT UNBLOCK");
        let waited_for_replicas = match with_error {
            true => self.refuse_wait(session, error.clone()),
            // It replies as on timeout.
            false => self.answer_wait(session),
        };
        if !waited_for_replicas {
            self.cancel_blocked(session, with_error.then_some(&error));
        }
    }

    /// Ends a wait without running the command again: on timeout, or with `error`.
    pub fn cancel_blocked(&mut self, session: SessionId, error: Option<&Error>) {
        if let Some(error) = error {
            self.fail_import_of(session, error);
        }
        let Some(blocked) = self.blocked.get(session) else { return };
        let mut reply = Reply::new(blocked.proto);
        match (error, blocked.on_timeout) {
            (Some(error), _) => {
                self.telemetry.stats.error(error.code());
                reply.error(error.as_str());
            }
            (None, TimeoutReply::NullArray) => reply.null_array(),
            (None, TimeoutReply::Null) => reply.null(),
        }
        let interrupted = self.telemetry.slot_stats.begin(blocked.bytes);
        self.telemetry.slot_stats.bill(blocked.slot);
        self.finish_blocked(session, &reply, WaitResult::Cancelled { failed: error.is_some() });
        self.telemetry.slot_stats.resume(interrupted);
    }

    /// Removes a blocked command, counts it, and sends its reply.
    pub fn finish_blocked(&mut self, session: SessionId, reply: &Reply, end: WaitResult) {
        let Some(Blocked { command, context, spent_ns, .. }) = self.remove_blocked(session) else {
            return;
        };
        let us = match end {
            WaitResult::Ran => self.telemetry.stats.add_blocked_time(&command, spent_ns),
            WaitResult::Refused => 0,
            WaitResult::Cancelled { failed } => self.telemetry.stats.count_call(
                &command,
                spent_ns,
                failed,
                self.env.config().insight.latency_tracking,
            ),
        };
        self.telemetry.slot_stats.add_run_time(us);
        self.telemetry.slot_stats.finish_request(reply.len());
        self.update_event_recording();
        self.reply_to_blocked(context, reply, end != WaitResult::Refused);
    }

    /// Sends the reply of a blocked command to its client, on this core or another, and lets the client continue.
    /// `counts`: the command has run.
    pub fn reply_to_blocked(&mut self, context: ExecContext, reply: &Reply, counts: bool) {
        let session = context.session;
        if let Some(reply_seq) = context.reply_seq {
            return self.answer(session, reply_seq, reply);
        }
        // The client is in the table, because only the one whose command is running is taken out, and that one is not
        // blocked.
        let Some(client) =
            self.clients.table.get(session.index).filter(|c| c.generation == session.generation)
        else {
            return;
        };

        client.commands += u64::from(counts);
        client.write_offset = self.replication.offset();
        if std::mem::take(&mut client.recv_paused) && !client.receiving {
            self.clients.recv_rearm.push(session.index);
        }
        // A node that sends slots gets no replies.
        if client.end_wait() && client.import.is_none() {
            client.reply.append(reply);
        }
        self.queue_flush(session.index);
    }

    /// Ends the waits that the passing of time ends: claims that became due, and timeouts.
    pub fn time_out_blocked(&mut self) {
        if self.pause.until_ms(self.env.now_ms()).is_none() && !self.scripting.is_busy() {
            let claimers: Vec<SessionId> = self.blocked.claimers().collect();
            claimers.into_iter().for_each(|session| self.rerun_blocked(session));
        }
        for session in self.blocked.timed_out(self.env.now_ms()) {
            self.cancel_blocked(session, None);
        }
    }
}
