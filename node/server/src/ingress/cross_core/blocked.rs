//! Commands that wait for keys of several slots.
//!
//! The client stands in the queue of each key on the core that owns it, among all other clients of that key. When its
//! turn comes at one of them, that core runs the command again as a unit. Timeouts, CLIENT UNBLOCK and a closed
//! connection are handled on the client's own core, as for any blocked client.

use base::Slot;
use commands::{Args, Block, CommandResult};
use resp::Reply;

use crate::blocking::unblock::WaitResult;
use crate::blocking::{Blocked, Spread};
use crate::client::reply_queue::ReplyEntry;
use crate::command::{Demand, Obstacle};
use crate::coordinator::Coordinate;
use crate::coordinator::distinct;
use crate::core::Core;
use crate::ingress::cross_core::keys::{Request, copies};
use crate::ingress::to_bytes;
use crate::mesh::frame::Words;
use crate::mesh::sized_message::Parcel;
use crate::process::session::SessionId;

impl Core {
    /// Blocks a command, or brings its wait up to date with the owners of its keys.
    pub fn spread_wait(&mut self, request: Request<'_>, block: &Block) -> CommandResult {
        let Request { command, words, proto, context } = request;
        let (session, keys): (_, Words<'_>) =
            (context.session, block.keys.iter().map(|key| &key[..]).collect());
        let owners = self.locate(Demand::step(command), &keys, context).map_err(Obstacle::into_error)?;
        let (number, earlier) = self.on_core(session.core, |home| match home.blocked.get(session) {
            Some(Blocked { spread: Spread::Home(number, cores), .. }) => {
                (*number, Parcel::new(|| cores.clone()))
            }
            _ => (home.blocked.next_spread(), Parcel::new(Vec::new)),
        });
        let cores = distinct(owners.iter().copied().chain(earlier.open()).chain([session.core]));
        self.on_cores(&cores, |core| {
            let is_home = core.env.index() == session.core;
            let own = keys.iter().zip(&owners).filter(|(_, owner)| **owner == core.env.index());
            let block = Block {
                keys: copies(own.map(|(key, _)| key)),
                deadline_ms: block.deadline_ms.filter(|_| is_home),
                on_timeout: block.on_timeout,
                resume: block.resume.as_ref().map(copies),
            };
            let mut wait = Blocked::new(command, copies(words), Slot::ZERO, block, proto, context);
            wait.spread = if is_home { Spread::Home(number, cores.to_vec()) } else { Spread::Copy(number) };
            core.blocked.add_spread(session, wait);
            core.update_event_recording();
        });
        Ok(())
    }

    /// Within a unit: runs the command of a spread wait again, if the client still waits.
    pub fn rerun_spread_wait(&mut self, session: SessionId) {
        let wait = self.on_core(session.core, |home| {
            let wait = home.blocked.get(session).filter(|wait| wait.spread != Spread::No);
            Parcel::new(|| wait.map(Blocked::copied))
        });
        let Some(Blocked { command, args, proto, context, .. }) = wait.open() else { return };
        let words: Words<'_> = args.iter().map(|word| &word[..]).collect();
        let (args, mut reply) = (&Args::new(&words), Reply::new(proto));
        // As with a wait in one slot, a lack of memory does not end it.
        let flags = command.flags & !commands::table::DENYOOM;
        let admitted = match self.admit(Demand::request(command, flags), args, context) {
            Err(Obstacle::Later | Obstacle::State(_)) => return self.blocked.postpone(session),
            Err(Obstacle::Route(error)) => Err(error),
            Ok(()) => self
                .on_core(session.core, |home| {
                    let permitted = home.permit_session(context, command, &Args::new(&words));
                    Parcel::new(|| permitted.clone())
                })
                .open(),
        };
        let (outcome, end) = match admitted {
            Ok(()) => (self.run_data_in_unit(&mut reply, command, args, context), WaitResult::Ran),
            Err(error) => (self.reject_command(command, error), WaitResult::Refused),
        };
        if let Err(error) = outcome {
            self.fail(&mut reply, (0, 0), &error);
        }
        if !reply.is_empty() {
            self.finish_spread_wait(session, &to_bytes(&reply), end);
        }
    }

    /// Gives the client its reply, behind the append-only files of the cores that took part.
    fn finish_spread_wait(&mut self, session: SessionId, resp: &[u8], end: WaitResult) {
        let commits =
            if self.env.config().persistence.appendonly { self.coordinator.held_count() } else { 0 };
        let commit = self.on_core(session.core, |home| {
            let client = home.clients.table.get(session.index).filter(|_| commits > 0);
            let commit = client.map(|client| {
                client.reserve_reply(ReplyEntry::Commit(commits), &mut home.clients.spare_queues)
            });
            let mut reply = Reply::default();
            reply.raw(resp);
            home.finish_blocked(session, &reply, end);
            commit
        });
        if let Some(reply_seq) = commit {
            self.request_commits(session, reply_seq);
        }
    }
}
