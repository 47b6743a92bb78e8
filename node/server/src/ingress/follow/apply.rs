//! Runs the commands of one read from the master, as one cross-core transaction.
//!
//! So readers, saves and append-only files see only states that the master has had. Each core gets the commands for its
//! own slots, and all run them at the same time. A command that needs several slots, such as FLUSHALL, runs between two
//! such rounds.

use base::probe::{self, Mark};
use commands::{Args, Error, ExpiredKeys};
use resp::Reply;

use crate::coordinator::{Cores, distinct};
use crate::ingress::follow::FollowHost;
use crate::ingress::follow::commands::{Command, Commands};
use crate::ingress::import::{check_reply, describe_failure, imported_context, run_imported, takes_writes};
use crate::keyspace::with_expired_keys;
use crate::mesh::frame::Words;
use crate::mesh::sized_message::Parcel;
use crate::prefetch::REQUESTS;
use crate::replication::is_not_understood;

/// A command that ran on the master has failed here.
#[derive(Clone)]
pub struct Failure {
    /// As part of a sentence.
    pub why: String,
    /// It would fail with the master's data too.
    pub is_unknown: bool,
}

impl Failure {
    fn new(command: &Command, name: &[u8], error: &Error) -> Failure {
        Failure { why: describe_failure(name, error), is_unknown: is_not_understood(command.row, error) }
    }
}

/// Within a cross-core transaction: runs the complete commands. Returns `None`, and runs none, if a core takes no writes
/// now. After a failure the other commands still run.
pub fn apply<H: FollowHost>(host: &mut H, commands: &Commands) -> Option<Result<(), Failure>> {
    let all = commands.complete();
    let owners = confirm_owners(host, all)?;
    let mut failure = None;
    with_expired_keys(host, ExpiredKeys::Keep, |host| {
        host.begin_batch();
        let mut rest = all;
        for owners in owners.chunk_by(|one, next| one.is_some() == next.is_some()) {
            let round = rest.split_off(..owners.len()).expect("each command has an entry");
            let failed = match owners[0] {
                Some(_) => run_on_owners(host, commands, round, owners),
                None => round
                    .iter()
                    .fold(None, |failed, command| failed.or(run_anywhere(host, commands, command).err())),
            };
            failure = failure.take().or(failed);
        }
        host.end_batch();
    });
    Some(failure.map_or(Ok(()), Err))
}

/// The core that alone runs each command, if there is one. `None` if a core that is needed takes no writes now.
fn confirm_owners<H: FollowHost>(host: &mut H, commands: &[Command]) -> Option<Vec<Option<u16>>> {
    let (locator, own, is_monitored) = (host.locator(), host.env().index(), host.is_monitored());
    let guess = |slot| if locator.serves_settled(slot) { Some(own) } else { locator.serving_sibling(slot) };
    let owners: Vec<Option<u16>> =
        commands.iter().map(|command| command.slot.filter(|_| !is_monitored).and_then(guess)).collect();
    let cores = if owners.contains(&None) { host.all_cores() } else { cores_among(host, &owners) };
    let answers = host.on_cores(&cores, |core| {
        let (locator, index) = (core.locator(), Some(core.env().index()));
        let mut slots = commands
            .iter()
            .zip(&owners)
            .filter(|(_, owner)| **owner == index)
            .flat_map(|(command, _)| command.slot);
        takes_writes(core).then(|| slots.all(|slot| locator.serves_settled(slot)))
    });
    if answers.iter().all(|answer| *answer == Some(true)) {
        return Some(owners);
    }
    probe::mark(Mark::ReplicaFollowsMovingSlot);
    let is_ready = !host.on_cores(&host.all_cores(), |core| takes_writes(core)).contains(&false);
    is_ready.then(|| vec![None; commands.len()])
}

fn cores_among(host: &impl FollowHost, owners: &[Option<u16>]) -> Cores {
    let mut is_needed = vec![false; host.env().process().core_count()];
    owners.iter().flatten().for_each(|core| is_needed[usize::from(*core)] = true);
    distinct((0..).zip(is_needed).filter(|(_, is_needed)| *is_needed).map(|(core, _)| core))
}

fn run_on_owners<H: FollowHost>(
    host: &mut H,
    commands: &Commands,
    round: &[Command],
    owners: &[Option<u16>],
) -> Option<Failure> {
    let failures = host.on_cores(&cores_among(host, owners), |core| {
        let index = Some(core.env().index());
        let own = Vec::from_iter(
            round.iter().zip(owners).filter(|(_, owner)| **owner == index).map(|(command, _)| command),
        );
        let (mut reply, mut failure) = (Reply::default(), None);
        for next in own.chunks(REQUESTS) {
            core.prefetch_commands(
                next.iter().filter_map(|command| command.slot.zip(commands.words(command).nth(1))),
            );
            for command in next {
                let (words, context) =
                    (Words::from_iter(commands.words(command)), imported_context(core, command.db));
                let outcome =
                    core.run_data(&mut reply, command.row, &Args::new(&words), command.slot, context);
                if let Err(error) = outcome.and_then(|()| check_reply(&reply)) {
                    failure.get_or_insert(Failure::new(command, words[0], &error));
                }
                reply.clear();
            }
        }
        Parcel::new(|| failure.clone())
    });
    failures.into_iter().map(Parcel::open).fold(None, Option::or)
}

fn run_anywhere(host: &mut impl FollowHost, commands: &Commands, command: &Command) -> Result<(), Failure> {
    let words = Words::from_iter(commands.words(command));
    run_imported(host, &Args::new(&words), &mut { command.db })
        .map_err(|error| Failure::new(command, words[0], &error))
}
