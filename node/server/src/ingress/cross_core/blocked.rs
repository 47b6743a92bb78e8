//! Commands that wait for keys of several slots.
//!
//! The client stands in the queue of each key on the core that owns it, among all other clients of that key. When its
//! turn comes at one of them, that core runs the command again as a cross-core transaction. Timeouts, CLIENT
//! UNBLOCK and a closed connection are handled on the client's own core, as for any blocked client.

use base::Slot;
use base::probe::{self, Mark};
use commands::{Args, Block, CommandResult};
use resp::Reply;

use crate::blocking::{Blocked, WaitClaim, WaitResult, finish_blocked};
use crate::client::reply_queue::{ReplyEntry, to_bytes};
use crate::command::{Demand, Obstacle};
use crate::connections::permissions::permit_session;
use crate::coordinator::Miss;
use crate::core::Core;
use crate::ingress::cross_core::keys::{Request, copies, run_data_across_cores};
use crate::ingress::cross_core::locate::{admit_across_cores, locate};
use crate::ingress::cross_core::{replies_wait_for_siblings, whole};
use crate::mesh::frame::Words;
use crate::mesh::sized_message::Parcel;
use crate::process::session::SessionId;

/// Blocks a command, or brings its wait up to date with the owners of its keys.
pub(super) fn block_across_cores(core: &mut Core, request: Request<'_>, block: &Block) -> CommandResult {
    let Request { command, words, proto, context } = request;
    let (session, keys): (_, Words<'_>) = (context.session, block.keys.iter().map(|key| &key[..]).collect());
    let owners = locate(core, Demand::step(command), &keys, context).map_err(Obstacle::into_error)?;
    let wait = core.visit_core(session.core, |home| {
        let block = Block { keys: Vec::new(), resume: block.resume.as_ref().map(copies), ..*block };
        let wait = Blocked::new(command, copies(words), Slot::ZERO, block, proto, context);
        let wait = home.blocked.add_home(wait, &owners);
        wait.claim().into_iter().for_each(WaitClaim::settle);
        Parcel::new(|| wait.copied())
    });
    let (wait, mut cores) = (wait.open(), core.claimed_cores());
    // A core that has lost its keys runs the wait again by itself.
    cores.retain(|one| wait.cores().contains(one));
    core.visit_cores(&cores, |core| {
        let own = keys.iter().zip(&owners).filter(|(_, owner)| **owner == core.env.index());
        core.blocked.set_keys(&wait, copies(own.map(|(key, _)| key)));
        core.update_event_recording();
    });
    Ok(())
}

/// Within a cross-core transaction: runs the command of the wait that is due on `core_index` again, if its client still waits. It
/// stays due if another coordinator has one of its cores.
pub fn rerun_cross_core_wait(core: &mut Core, core_index: u16) {
    let Some(session) = core.visit_core(core_index, |core| Some(core.blocked.next_due()?.0)) else { return };
    let take = |core: &mut Core| {
        let is_taken = core.coordinator.miss() != Some(Miss::Taken);
        if is_taken {
            core.visit_core(core_index, |core| core.blocked.take_due_of(session));
        }
        is_taken
    };
    if !core.reach(&[session.core]) {
        if take(core) {
            core.blocked.postpone(session);
        }
        return;
    }
    let wait = core.visit_core(session.core, |home| {
        let wait = home.blocked.get(session).filter(|wait| wait.is_cross_core() && !wait.has_ended());
        Parcel::new(|| wait.map(Blocked::copied))
    });
    let Some(wait) = wait.open() else {
        take(core);
        return;
    };
    probe::mark(Mark::CrossCoreWaitRunsAgain);
    let (command, context) = (wait.command(), wait.context());
    let words: Words<'_> = wait.args().iter().map(|word| &word[..]).collect();
    let (args, mut reply) = (&Args::new(&words), Reply::new(wait.proto()));
    // As with a wait in one slot, a lack of memory does not end it.
    let flags = command.flags & !commands::table::DENYOOM;
    let admitted = admit_across_cores(core, Demand::request(command, flags), args, context)
        .and_then(|()| whole::check_command(core, command, args).map_err(Obstacle::Route));
    if !take(core) {
        return;
    }
    let admitted = match admitted {
        Err(Obstacle::Later | Obstacle::State(_)) => return core.blocked.postpone(session),
        // The owners of its keys are held now, unless one has refused.
        Ok(()) if wait.has_ended() => return,
        Err(Obstacle::Route(_)) if wait.claim().is_some_and(|claim| !claim.take()) => return,
        Err(Obstacle::Route(error)) => Err(error),
        Ok(()) => core
            .visit_core(session.core, |home| {
                let permitted = permit_session(home, context, command, &Args::new(&words));
                Parcel::new(|| permitted.clone())
            })
            .open(),
    };
    let (outcome, end) = match admitted {
        Ok(()) => (run_data_across_cores(core, &mut reply, command, args, context), WaitResult::Ran),
        Err(error) => (core.telemetry.reject_command(command, error), WaitResult::Refused),
    };
    if let Err(error) = outcome {
        core.telemetry.fail(&mut reply, (0, 0), &error);
    }
    if !reply.is_empty() {
        finish_wait(core, session, &to_bytes(&reply), end);
    }
}

/// Gives the client its reply, behind the append-only files and the replicas of the cores that took part.
fn finish_wait(core: &mut Core, session: SessionId, resp: &[u8], end: WaitResult) {
    let commits = if replies_wait_for_siblings(&core.env) { core.coordinator.held_count() } else { 0 };
    let commit = core.visit_core(session.core, |home| {
        let reserve = || home.clients.reserve_reply_of(session, ReplyEntry::Commit(commits));
        let commit = (commits > 0).then(reserve).flatten();

        let mut reply = Reply::default();
        reply.raw(resp);
        finish_blocked(home, session, &reply, end);
        commit
    });
    if let Some(reply_seq) = commit {
        core.request_commits(session, reply_seq);
    }
}
