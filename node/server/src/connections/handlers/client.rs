//! CLIENT: the connections of this core. Its tracking subcommands are in `tracking`.

use commands::{Args, CommandResult, Error, error};
use resp::{Reply, parse_integer};

use crate::client::call::Call;
use crate::client::connection::Client;
use crate::client::pause::{PauseReason, PauseScope};
use crate::connections::handlers::describe;
use crate::connections::handlers::filter::Filter;
use crate::core::Core;
use crate::core::message::Message;
use crate::process::session::SessionId;
use crate::replication::process::Shared;
use crate::{blocking, ingress};

const NO_SUCH_CLIENT: Error = Error::new("ERR No such client");

const BAD_PAUSE: Error = Error::new("ERR timeout is not an integer or out of range");

const NEGATIVE_PAUSE: Error = Error::new("ERR timeout is negative");

/// CLIENT INFO
pub fn info(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let line = describe::describe(core, call.client) + "\n";
    call.client.reply_mut().verbatim("txt", &line);
    Ok(())
}

/// The lines of CLIENT LIST [filter value ...] for this core, with client IDs. `running` is the calling client,
/// which is not in the core's list while its command runs.
pub fn lines(core: &Core, running: Option<&Client>, args: &Args<'_>) -> Result<Vec<(u64, String)>, Error> {
    let filter = Filter::parse(core, args)?;
    let running = running.filter(|_| filter.skips_caller != Some(true));
    let clients = core.clients.iter().chain(running).filter(|client| filter.matches(client));
    Ok(clients.map(|client| (client.id(), describe::describe(core, client))).collect())
}

/// Writes the reply of CLIENT LIST, the oldest connection first.
pub fn write_list(lines: &[(u64, String)], reply: &mut Reply) {
    let mut lines: Vec<&(u64, String)> = lines.iter().collect();
    lines.sort_by_key(|(id, _)| *id);
    let text: String = lines.into_iter().flat_map(|(_, line)| [line.as_str(), "\n"]).collect();
    reply.verbatim("txt", &text);
}

fn kill_filter<'a>(core: &'a Core, args: &[&'a [u8]]) -> Result<Filter<'a>, Error> {
    let by_address = [args[0], args[1], b"addr", args[2], b"skipme", b"no"];
    Filter::parse(core, if args.len() == 3 { &by_address } else { args })
}

/// Closes `client` if a CLIENT KILL has named it while it was waiting for another core's transaction.
#[inline]
pub fn apply_missed_kills(core: &mut Core, client: &mut Client) {
    while let Some(words) = core.clients.next_missed_kill() {
        let words = Vec::from_iter(words.iter().map(Vec::as_slice));
        if kill_filter(core, &words).is_ok_and(|filter| filter.matches(client)) {
            client.shut();
        }
    }
}

/// Closes a client at once. What it has sent and still waits, here or at a sibling, does not run.
pub fn kill_client(core: &mut Core, index: u32) {
    core.clients.close(index);
    ingress::drop_waiting_commands(core, core.clients.session_at(index));
    blocking::abandon_wait(core, index);
}

/// CLIENT KILL address | filter value [filter value ...]
pub fn kill(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let args = call.args;
    let old_form = args.len() == 3;
    let filter = kill_filter(core, args)?;
    let others = core.clients.iter().filter(|client| filter.matches(client));
    let others: Vec<u32> = others.map(Client::index).collect();
    let kills_caller =
        filter.skips_caller == Some(false) && !call.client.is_internal() && filter.matches(call.client);
    drop(filter);
    let clients = &mut core.clients;
    if call.client.is_internal() && clients.iter().count() < clients.count() {
        clients.note_missed_kill(args);
    }
    // The master of the whole process is in no table of clients.
    let names_master =
        args.len() == 4 && args.is(2, "type") && (args.is(3, "master") || args.is(3, "primary"));
    let kills_master =
        names_master && call.client.is_ingress() && core.shared.replication.with(Shared::disconnect_master);
    let mut killed = others.len() as i64 + i64::from(kills_master);
    others.into_iter().for_each(|index| kill_client(core, index));
    if kills_caller {
        call.client.close_after_reply();
        killed += 1;
    }
    match (old_form, killed) {
        (true, 0) => return Err(NO_SUCH_CLIENT),
        (true, _) => call.client.reply_mut().ok(),
        (false, _) => call.client.reply_mut().integer(killed),
    }
    Ok(())
}

/// CLIENT PAUSE timeout [WRITE | ALL]
pub fn pause(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let scope = match call.args.len() {
        3 => PauseScope::All,
        4 if call.args.is(3, "all") => PauseScope::All,
        4 if call.args.is(3, "write") => PauseScope::Writes,
        4 => return Err(Error::new("ERR CLIENT PAUSE mode must be WRITE or ALL")),
        _ => return Err(error::SYNTAX),
    };
    let ms = parse_integer(call.args[2]).ok_or(BAD_PAUSE)?;
    let ms = u64::try_from(ms).map_err(|_| NEGATIVE_PAUSE)?;
    let until = core.env.bus_now().checked_add(ms).filter(|t| *t < i64::MAX as u64);
    core.pause.start(PauseReason::Client, until.ok_or(BAD_PAUSE)?, scope);
    core.update_expired_keys_mode();
    call.client.reply_mut().ok();
    Ok(())
}

/// CLIENT UNPAUSE
pub fn unpause(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    core.pause.stop(PauseReason::Client);
    core.update_expired_keys_mode();
    core.resume_paused();
    call.client.reply_mut().ok();
    Ok(())
}

/// CLIENT UNBLOCK id [TIMEOUT | ERROR]
pub fn unblock(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let with_error = match call.args.len() {
        3 => false,
        4 if call.args.is(3, "timeout") => false,
        4 if call.args.is(3, "error") => true,
        _ => return Err(Error::new("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR")),
    };
    let id = call.args.integer(2)?;
    let waiting = unblockable(core, id);
    if let Some(session) = waiting {
        let awaits_sibling =
            core.clients.of_mut(session).is_some_and(|client| client.unblock_at_sibling(with_error));
        blocking::unblock(core, session, with_error);
        if awaits_sibling {
            core.mesh.send_to_all_in_order(|| Message::Unblock { session, with_error });
        }
    }
    call.client.reply_mut().integer(i64::from(waiting.is_some()));
    Ok(())
}

/// The session of the client with this ID, if CLIENT UNBLOCK can end its wait.
fn unblockable(core: &Core, id: i64) -> Option<SessionId> {
    let client = core.clients.iter().find(|client| client.id() as i64 == id)?;
    let session = client.session();
    let may_end = || {
        core.replication.waits().iter().any(|wait| wait.session == session)
            || core.blocked.can_unblock(session)
    };
    (client.is_blocked() && may_end() || client.awaits_sibling()).then_some(session)
}
