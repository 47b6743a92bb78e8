//! Commands that wait for keys of several slots.
//!
//! The client stands in the queue of each key on the core that owns it, among all other clients of that key. A pop gets
//! there by a search, and any other command by a cross-core transaction. When its turn comes at a key, the owner serves a pop
//! or XREADGROUP alone (`blocking::claims`). Other commands, and those that meet an obstacle, run again as such a transaction.
//! Timeouts, CLIENT UNBLOCK and a closed connection are handled on the client's own core, as for any blocked client.

use base::probe::{self, Mark};
use base::{Slot, key_slot};
use commands::table::{BLOCKING, CommandRef, CrossCore, DENYOOM, Lend};
use commands::{Args, Block, CommandResult};
use resp::Reply;

use crate::blocking::{self, Blocked, WaitClaim, WaitResult, copies, finish_blocked, first_existing};
use crate::client::connection::Client;
use crate::client::exec_context::ExecContext;
use crate::client::reply_queue::{ReplyEntry, to_bytes};
use crate::command::{Demand, Obstacle};
use crate::connections::permissions::permit_session;
use crate::coordinator::{Cores, Miss};
use crate::core::Core;
use crate::exec::admission;
use crate::ingress::Next;
use crate::ingress::cross_core::keys::{Request, keys_of, run_data_across_cores};
use crate::ingress::cross_core::locate::{admit_across_cores, locate, owner_of};
use crate::ingress::cross_core::{replies_wait_for_siblings, whole};
use crate::ingress::log_order::{follows_earlier, predecessor};
use crate::mesh::frame::Words;
use crate::mesh::sized_message::Parcel;
use crate::process::CoreState;
use crate::process::session::SessionId;
use crate::pubsub::monitor::notify_monitors;
use crate::telemetry::Way;

/// A pop with more keys holds its cores, and asks them all at once: each step of a search copies all its keys.
const SEARCHED_KEYS_MAX: usize = 64;

/// Whether a command waits to take something from the first of its keys that exists.
pub(in crate::ingress) fn is_pop(command: CommandRef) -> bool {
    command.cross_core == CrossCore::Lend(Lend::FirstExisting) && command.has(BLOCKING)
}

/// Starts such a command without holding a core. `None` for any other, or if some core may refuse it or hold it back. Then
/// nothing has happened.
pub(in crate::ingress) fn start_pop(
    core: &mut Core,
    client: &mut Client,
    command: CommandRef,
    args: &Args<'_>,
) -> Option<Next> {
    let keys = (is_pop(command) && core.env.process().core_count() > 1).then(|| keys_of(command, args))?;
    let owners: Cores = keys.iter().map(|key| owner_of(core, key_slot(key))).collect::<Option<_>>()?;
    let here = owners.iter().take_while(|owner| **owner == core.env.index()).count();
    if !(1..=SEARCHED_KEYS_MAX).contains(&keys.len())
        || admission::process_refuses_commands(core)
        || admission::refuses_commands(core)
        || core.cluster.config().synchronous
        || core.env.process().any_core(CoreState::HoldsWrites)
        || admission::check_owner(core, Demand::request(command, command.flags), false).is_err()
        || here == 0 && core.data.keys().total_in_slot(key_slot(keys[0])) > 0
    {
        return None;
    }
    if here < keys.len() && predecessor(core, client).is_some() {
        core.ingress.await_logs(client);
    }
    if client.is_postponed() || !follows_earlier(core, client, core.env.index()) {
        return Some(Next::Done(Ok(())));
    }
    core.telemetry.count_way(if here == keys.len() { Way::Local } else { Way::Queued });
    if let Some(key) = first_existing(core, client.db(), &keys[..here]) {
        core.telemetry.bill_slot(key_slot(key));
        return Some(Next::RunHere);
    }
    notify_monitors(core, client, command, args, core.env.index());
    // The siblings cannot look at the client to find its user.
    let context = ExecContext { user: Some(client.user().id()), ..core.exec_context(client) };
    // On a key that is not here, the handler checks the arguments and tells how to wait.
    let (mut words, mut block, noted) = (Words::from(&args[..]), None, core.telemetry.log_mark());
    let _ = command.each_key(args, &mut |at| words[at] = keys[0]);
    let checked =
        core.run_data_then(client.reply_mut(), command, &Args::new(&words), None, context, |core| {
            block = core.data.effects_mut().block.take();
        });
    core.telemetry.set_log_client(noted, client.peer(), client.name());
    if let Some(block) = block {
        let request = Request { command, words: args, proto: client.proto(), context };
        blocking::begin_search(core, new_wait(request, &block, &keys[..here]), &owners);
        client.block();
    } else {
        client.count_commands(1);
    }
    Some(Next::Done(checked))
}

/// The wait that `block` asks for, on the core of its client, where it begins with these `keys`.
fn new_wait(request: Request<'_>, block: &Block, keys: &[&[u8]]) -> Blocked {
    let block = Block { keys: copies(keys), resume: block.resume.as_ref().map(copies), ..*block };
    Blocked::new(request.command, copies(request.words), Slot::ZERO, block, request.proto, request.context)
}

/// Blocks a command, or brings its wait up to date with the owners of its keys.
pub(super) fn block_across_cores(core: &mut Core, request: Request<'_>, block: &Block) -> CommandResult {
    let Request { command, context, .. } = request;
    let keys: Words<'_> = block.keys.iter().map(|key| &key[..]).collect();
    let owners = locate(core, Demand::step(command), &keys, context).map_err(Obstacle::into_error)?;
    let wait = core.visit_core(context.session.core, |home| {
        let wait = home.blocked.add_home(new_wait(request, block, &[]).claimable(), &owners);
        wait.claim().into_iter().for_each(WaitClaim::settle);
        Parcel::new(|| wait.copied())
    });
    let (wait, mut cores) = (wait.open(), core.claimed_cores());
    // A core that has lost its keys runs the wait again by itself.
    cores.retain(|one| wait.cores().contains(one));
    core.visit_cores(&cores, |core| {
        core.blocked.set_keys(wait.copied(), core.blocked.own_keys(&keys, &owners));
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
    let answers = core.reach(&[session.core], |home| {
        let wait = home.blocked.get(session).filter(|wait| wait.is_cross_core() && !wait.has_ended());
        Parcel::new(|| wait.map(Blocked::copied))
    });
    let Some(mut answers) = answers else {
        if take(core) {
            core.blocked.postpone(session);
        }
        return;
    };
    let Some(wait) = answers.remove(0).open() else {
        take(core);
        return;
    };
    probe::mark(Mark::CrossCoreWaitRunsAgain);
    let (command, context) = (wait.command(), wait.context());
    let words = wait.words();
    let (args, mut reply) = (&Args::new(&words), Reply::new(wait.proto()));
    // As with a wait in one slot, a lack of memory does not end it.
    let flags = command.flags & !DENYOOM;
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
                Parcel::copy_of(permit_session(home, context, command, &Args::new(&words)))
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
    let commits = if replies_wait_for_siblings(&core.env) { core.end_commands(session, false) } else { 0 };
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
