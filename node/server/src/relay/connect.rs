//! The task that opens the link of one client. No request is sent before the master has accepted it, so it can try again.

use std::cell::RefCell;
use std::io;
use std::rc::Rc;
use std::time::{Duration, Instant};

use base::probe::{self, Mark};
use futures_lite::future;
use runtime::executor;
use runtime::log::warning;
use tls::channel::Channel;

use crate::core::Core;
use crate::group::Role;
use crate::process::session::SessionId;
use crate::process::settings;
use crate::relay::greeting::{self, NOT_MASTER};
use crate::relay::patience;

/// The first and the longest pause between two attempts.
const PAUSES: (Duration, Duration) = (Duration::from_millis(2), Duration::from_millis(50));

/// The most bytes of replies to a greeting.
const REPLIES_MAX: usize = 2048;

/// How an attempt has ended.
enum Outcome {
    Linked(Channel),
    Refused(String),
    /// There is another master, or the client is gone.
    Outdated,
    TimedOut,
}

pub(super) async fn run(core: Rc<RefCell<Core>>, session: SessionId) {
    let changes = core.borrow().relay.changes;
    let outcome = future::or(watch(&core, session, changes), keep_trying(&core, session)).await;
    let core = &mut *core.borrow_mut();
    let outcome = match outcome {
        _ if core.relay.changes != changes => Outcome::Outdated,
        Outcome::Linked(channel) => match channel.hand_over() {
            Ok((socket, tls, _)) if core.clients.of(session).is_some_and(|client| client.is_served()) => {
                probe::mark(Mark::ClientIsRelayed);
                core.relay.failure = None;
                return core.clients.add_link(&core.env, &core.access, session, socket, tls);
            }
            Ok(_) => Outcome::Outdated,
            Err(error) => Outcome::Refused(error.to_string()),
        },
        other => other,
    };
    let Some(mut client) = core.clients.take(session) else { return };
    client.set_awaits_relay(false);
    match outcome {
        Outcome::Refused(why) => {
            client.reply_mut().error(&format!("ERR The master refuses the relayed connection: {why}"));
            client.close_after_reply();
            note_failure(core, why);
        }
        Outcome::TimedOut => {
            // Only for the requests that have waited. The next ones try again.
            core.relay.has_given_up = true;
            core.run_input(&mut client);
            core.relay.has_given_up = false;
            note_failure(core, "its ingress does not answer".to_owned());
        }
        _ => {}
    }
    core.clients.put_and_flush(client);
}

fn note_failure(core: &mut Core, why: String) {
    if core.relay.failure.as_ref().is_none_or(|(last, _)| *last != why) {
        warning!("A client cannot be relayed to the master: {why}");
    }
    core.relay.failure = Some((why, Instant::now()));
}

/// Returns when there is no point in trying any longer.
async fn watch(core: &RefCell<Core>, session: SessionId, changes: u64) -> Outcome {
    let (start, patience) = (Instant::now(), patience(&core.borrow().env));
    while start.elapsed() < patience {
        executor::sleep(PAUSES.1).await;
        let core = &mut *core.borrow_mut();
        // A worker that has given up must not take a job.
        let client =
            core.clients.of_mut(session).filter(|client| client.is_half_closed() && client.waits_to_take());
        if client.map(|client| client.close_after_reply()).is_some() || core.relay.changes != changes {
            return Outcome::Outdated;
        }
    }
    Outcome::TimedOut
}

async fn keep_trying(core: &RefCell<Core>, session: SessionId) -> Outcome {
    let mut pause = PAUSES.0;
    loop {
        match attempt(core, session).await {
            Ok(outcome) => return outcome,
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                return Outcome::Refused(error.to_string());
            }
            Err(_) => executor::sleep(pause).await,
        }
        pause = PAUSES.1.min(pause * 2);
    }
}

async fn attempt(core: &RefCell<Core>, session: SessionId) -> io::Result<Outcome> {
    let Role::Replica(master) = core.borrow().group.role().clone() else { return Ok(Outcome::Outdated) };
    let Some((requests, count)) = greeting::write(&core.borrow(), session) else {
        return Ok(Outcome::Outdated);
    };
    let (tls, limit) = (core.borrow().tls.to_master(), patience(&core.borrow().env));
    let source = settings::source_address(core.borrow().env.config());
    let address =
        executor::resolve(&master.ip, if tls.is_some() { master.tls_port } else { master.port }).await?;
    let mut channel = Channel::connect(address, source, limit, tls).await?;
    channel.write_all(&requests).await?;
    let (mut bytes, mut len) = (vec![0; REPLIES_MAX], 0);
    while memchr::memchr_iter(b'\n', &bytes[..len]).count() < count && len < REPLIES_MAX {
        match channel.read(&mut bytes[len..]).await {
            Ok(more @ 1..) => len += more,
            Err(error) if len == 0 => return Err(error),
            _ => break,
        }
    }
    let replies = String::from_utf8_lossy(&bytes[..len]);
    let replies = Vec::from_iter(replies.split_inclusive('\n'));
    let errors =
        Vec::from_iter(replies.iter().filter_map(|line| line.strip_prefix('-')?.strip_suffix("\r\n")));
    match errors.first() {
        // AUTH fails on a master without a password.
        _ if replies.len() == count && replies[count - 1] == "+OK\r\n" => Ok(Outcome::Linked(channel)),
        Some(error) if !errors.contains(&NOT_MASTER.as_str()) => Ok(Outcome::Refused((*error).to_owned())),
        _ => Err(io::ErrorKind::NotConnected.into()),
    }
}
