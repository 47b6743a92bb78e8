//! The task that connects to the master of the process, synchronizes, applies the stream and acknowledges it.

use std::cell::RefCell;
use std::convert::Infallible;
use std::future::poll_fn;
use std::rc::Rc;
use std::time::{Duration, Instant};

use base::probe::{self, Mark};
use config::{AppendFsync, PropagationError};
use replication::{ReplicaInfo, SyncReply};
use runtime::executor;

use crate::core::Core;
use crate::core::message::Message;
use crate::ingress::follow::apply::{apply, parse};
use crate::ingress::follow::commands::Commands;
use crate::ingress::follow::failover::end_failover;
use crate::ingress::follow::install::{NOT_WHOLE, install};
use crate::ingress::follow::{shared, with_cores};
use crate::process::settings;
use crate::replication::process::{Failover, Shared, is_whole};
use crate::replication::{
    Connection, Ended, KEEPS_FILES, Link, LinkTask, MEMBER_CAPABILITY, PROCESS_CAPABILITY, Scope,
    ack_command, panic_if_configured,
};
use crate::storage::{StagedLoad, record_applied, secure_aofs};

/// Bytes per read and core. The cores are held while their commands of one read run.
const READ_BYTES: usize = 64 * 1024;

/// The time between two acknowledgements.
const INTERVAL: Duration = Duration::from_secs(1);

/// The time between two looks at the AOFs while the master may wait for an fsync.
const FSYNC_POLL: Duration = Duration::from_millis(5);

/// The first pause of a member between two attempts. Its new master needs a moment to lead.
const FIRST_PAUSE: Duration = Duration::from_millis(5);

/// Follows the master with this `id` until it is replaced.
pub(super) async fn run(core: Rc<RefCell<Core>>, id: u64) {
    let task = LinkTask::new(&core, Scope::Process, id);
    let mut pause = if is_member(&core.borrow()) { FIRST_PAUSE } else { INTERVAL };
    while link(&task).await.is_err_and(|ended| task.goes_on_after(&ended)) {
        end_failover(&core, false).await;
        task.pause(pause).await;
        pause = INTERVAL.min(pause * 3 / 2);
    }
}

/// Whether the link leads to the master of this process's group.
fn is_member(core: &Core) -> bool {
    core.group.follower_id().is_some()
}

/// Waits until that master answers on the bus. Another server may have its address by now.
async fn await_master(task: &LinkTask<'_>) -> Result<(), Ended> {
    let mut pause = FIRST_PAUSE;
    while task.core().borrow().group.cluster().is_some_and(|cluster| !cluster.trusts_master_address(0)) {
        executor::sleep(pause).await;
        pause = (pause * 2).min(INTERVAL / 10);
        task.with_source(|_| ())?;
    }
    Ok(())
}

async fn link(task: &LinkTask<'_>) -> Result<Infallible, Ended> {
    let core = task.core();
    if !is_whole(&core.borrow().cluster) {
        return Err(Ended::Broken(NOT_WHOLE.to_owned()));
    }
    let (tls, cores) = (core.borrow().tls.to_master(), core.borrow().env.process().core_count());
    await_master(task).await?;
    let mut connection = task.connect(tls, READ_BYTES * cores).await?;
    let has_followed = task.with_source(|source| !source.replaces_own_keys || source.master.has_been_up())?;
    let greeting = greeting(&core.borrow(), has_followed);
    // The target of a FAILOVER is the master from the moment at which it accepts, whatever then happens to the link.
    let (position, accepted) = (greeting.resume, async || end_failover(core, true).await);
    let answer = connection.shake_hands(greeting, accepted).await?;
    core.borrow().shared.replication.demotions().note_sync(None, matches!(answer, SyncReply::Full { .. }));
    match answer {
        SyncReply::Continue(id) => core.borrow_mut().replication.change_process(|shared| {
            let is_unchanged = shared.position() == position && shared.source(task.id()).is_some();
            is_unchanged.then(|| shared.resume(id)).ok_or(Ended::Broken("the keys have changed".to_owned()))
        })?,
        SyncReply::Full { place, remark, payload } => {
            core.borrow_mut().replication.note_remark(Scope::Process, place, &remark);
            await_master(task).await?;
            let install = async |staged: &mut StagedLoad| {
                let db = staged.stream_db();
                change_keys(task, |core| install(core, staged), |shared| shared.restart(place, db)).await
            };
            connection.receive_snapshot(payload, install).await?
        }
    }
    // Each AOF must name the new replication ID.
    core.borrow().env.process().wake_cores();
    receive_commands(task, connection).await
}

/// What the process tells the master about itself.
fn greeting(core: &Core, has_followed: bool) -> ReplicaInfo {
    let (config, own) = (core.env.config(), core.replication.replica_info(&core.env));
    let tls_port = if config.tls.replication { config.ringmaster.ingress_tls_port } else { 0 };
    let ports = [config.replication.replica_announce_port.of_core(0), tls_port, config.ingress_port()];
    let (resume, failover) = shared(core, |shared| (shared.position(), shared.failover()));
    let port = ports.into_iter().find(|port| *port != 0).unwrap_or(0);
    let (mut capabilities, password) = match core.group.follower_id() {
        Some(id) => (vec![format!("{MEMBER_CAPABILITY}{id}")], own.password.clone()),
        None => {
            let siblings = core.cluster.nodes().filter(|node| node.sibling).map(|node| node.id);
            let least = siblings.fold(core.cluster.my_id(), Ord::min);
            // By the run ID, a core of the same process refuses to be the master.
            let names = vec![core.env.process().run_id().to_owned(), format!("{PROCESS_CAPABILITY}{least}")];
            (names, config.replication.masterauth.clone())
        }
    };
    capabilities.extend((has_followed || is_member(core)).then(|| KEEPS_FILES.to_owned()));
    ReplicaInfo {
        port,
        resume,
        capabilities,
        password,
        fails_over: failover == Some(Failover::InProgress),
        is_member: is_member(core),
        ..own
    }
}

/// Applies the stream, and appends it to that of the process.
async fn receive_commands(task: &LinkTask<'_>, mut connection: Connection<'_>) -> Result<Infallible, Ended> {
    let (core, mut acks, mut last_writer) = (task.core(), Acks::default(), None);
    let mut commands = Commands::new(shared(&core.borrow(), |shared| shared.db()));
    let note_rest = |commands: &Commands, is_applying: bool| {
        task.with_source(|it| (it.master.unapplied, it.is_applying) = (commands.unapplied(), is_applying))
    };
    task.report(Link::Following)?;
    loop {
        note_rest(&commands, true)?;
        parse(&mut core.borrow_mut(), &mut commands, connection.received());
        note_rest(&commands, !commands.complete_bytes().0.is_empty())?;
        while let (bytes @ [_, ..], db) = commands.complete_bytes() {
            let mut failure = None;
            let run = |core: &mut Core| {
                let outcome = apply(core, &commands, &mut last_writer)?;
                Some(outcome.inspect_err(|it| failure = Some(it.why.clone())).map_err(Ended::from))
            };
            let change = change_keys(task, run, |shared| shared.relay(bytes, db));
            let Some(outcome) = executor::with_timeout(INTERVAL, change).await else {
                // During a pause or a slow script, the master must not take this replica for lost.
                acknowledge(core, &mut connection, &mut acks, false).await;
                continue;
            };
            if let Some(why) = failure {
                exit_if_configured(core, &why).await;
            }
            outcome?;
            let has_more = commands.remove_complete();
            note_rest(&commands, !commands.complete_bytes().0.is_empty())?;
            if has_more {
                executor::yield_now().await;
            }
        }
        if let Some(why) = commands.error.take() {
            exit_if_configured(core, &why).await;
            return Err(Ended::Unusable(why));
        }
        let is_asked = std::mem::take(&mut commands.asks_for_ack);
        if is_asked || acks.time_to_next().is_zero() {
            acknowledge(core, &mut connection, &mut acks, is_asked).await;
        }
        if connection.read_within(acks.time_to_next()).await.transpose()?.is_none() {
            acks.failure.take().map_or(Ok(()), Err)?;
        }
    }
}

async fn acknowledge(core: &RefCell<Core>, connection: &mut Connection<'_>, acks: &mut Acks, is_asked: bool) {
    if confirms(&core.borrow()) {
        let mut is_first = true;
        poll_fn(|context| core.borrow_mut().replication.poll_stored(std::mem::take(&mut is_first), context))
            .await;
    }
    let Some(ack) = acks.next(&mut core.borrow_mut(), is_asked) else { return };
    if acks.failure.is_none() {
        acks.failure = connection.write(&ack).await.err();
    }
}

/// Applies `propagation-error-behavior` to a command of the master that has failed.
async fn exit_if_configured(core: &RefCell<Core>, why: &str) {
    if core.borrow().env.config().replication.propagation_error_behavior == PropagationError::Ignore {
        return;
    }
    // The AOFs must forget their offset first, or each start would resume there and meet the same command.
    core.borrow_mut().propagation.journal_mut().set_diverged(true);
    executor::yield_now().await;
    let start = Instant::now();
    secure_aofs(core, |_| start.elapsed() < INTERVAL).await;
    panic_if_configured(&core.borrow().env, &format!("because {why}"));
}

/// Whether the replies of the master may wait for the acknowledgements.
pub(super) fn confirms(core: &Core) -> bool {
    core.env.config().ringmaster.synchronous_replication && is_member(core)
}

/// Runs `change` in a cross-core transaction, until it has a result. In the same transaction, `record` tells the stream of
/// the process. After a failure the keys belong to no history.
async fn change_keys(
    task: &LinkTask<'_>,
    mut change: impl FnMut(&mut Core) -> Option<Result<(), Ended>>,
    record: impl Fn(&mut Shared),
) -> Result<(), Ended> {
    with_cores(task.core(), |core| {
        if shared(core, |shared| shared.source(task.id()).is_none_or(|source| source.socket.is_none())) {
            return Some(Err(Ended::Broken("it was closed".to_owned())));
        }
        let outcome = change(core)?;
        match outcome {
            Ok(()) => record_applied(core, &record),
            Err(_) => core.replication.change_process(Shared::break_history),
        }
        Some(outcome)
    })
    .await
}

/// What the master was told, and what it waits for.
#[derive(Default)]
struct Acks {
    /// When an acknowledgement was last due.
    last: Option<Instant>,
    /// The last one that was sent, and when.
    sent: Option<(Vec<u8>, Instant)>,
    /// When it has last looked at the AOFs.
    looked: Option<Instant>,
    /// The offset of the last acknowledgement.
    told: u64,
    /// The offset whose fsync it must hear of soon.
    asked: u64,
    /// The offset up to which the AOFs of all cores are synced; `None` while they are not on.
    synced: Option<u64>,
    /// A later offset, with the position that the AOF of each core had there.
    awaited: Option<(u64, Vec<u64>)>,
    /// Why one could not be sent. The link ends only when all that has arrived is applied, since the master may be gone for good.
    failure: Option<Ended>,
}

impl Acks {
    fn is_polling(&self) -> bool {
        self.synced.is_some_and(|synced| synced < self.asked)
    }

    fn time_to_next(&self) -> Duration {
        let interval = if self.is_polling() { FSYNC_POLL } else { INTERVAL };
        self.last.map_or(Duration::ZERO, |last| interval.saturating_sub(last.elapsed()))
    }

    /// The acknowledgement to send now. One without news would only wake each core of the master that waits.
    fn next(&mut self, core: &mut Core, is_asked: bool) -> Option<Vec<u8>> {
        let offset = shared(core, |shared| shared.position()).map_or(0, |(_, offset)| offset);
        let is_poll = self.is_polling();
        self.note_fsyncs(core, offset);
        // After FAILOVER it would refuse writes. A member stays in sync, because its disk could not store a vote for another set.
        let can_lead = is_member(core) || !core.aof.has_error() && core.shared.aof_progress.error().is_none();
        let mut synced = self.synced.filter(|_| can_lead);
        // FAILOVER promotes it on this word, and it would restart as the master without what is not on its disk.
        let tells_synced = settings::syncs_every_write(core.env.config()) && !confirms(core);
        self.told = synced.filter(|_| tells_synced).map_or(offset, |synced| synced.max(self.told));
        // The master remembers what it was told before the first AOF was complete.
        synced.take_if(|synced| tells_synced && *synced < self.told);
        if self.told < offset {
            probe::mark(Mark::AckAwaitsFsync);
        }
        let (now, ack) = (Instant::now(), ack_command(&core.env, self.told, synced, confirms(core)));
        self.last = Some(now);
        if core.env.config().persistence.appendfsync == AppendFsync::No {
            self.asked = 0;
        } else if is_asked || tells_synced && !is_poll {
            self.asked = offset;
        }
        let is_known = self.sent.as_ref().is_some_and(|(sent, at)| *sent == ack && now - *at < INTERVAL);
        (is_asked || !is_known).then(|| self.sent.insert((ack, now)).0.clone())
    }

    /// Finds out how far the AOFs are synced. `offset` is the present one.
    fn note_fsyncs(&mut self, core: &mut Core, offset: u64) {
        if !core.env.config().persistence.appendonly {
            return (self.synced, self.awaited) = (None, None);
        }
        let is_early = confirms(core) && self.looked.is_some_and(|at| at.elapsed() < FSYNC_POLL);
        if self.synced == Some(offset) || is_early {
            return;
        }
        self.looked = Some(Instant::now());
        let Some(positions) = core.aof.durability(&core.shared.aof_progress) else {
            return (self.synced, self.awaited) = (None, None);
        };
        // A core that holds no replies is not woken when the others have stored their shares.
        for core_index in core.mesh.siblings().filter(|one| !core.shared.aof_progress.has_settled(*one)) {
            core.mesh.send(core_index, || Message::Wake);
        }
        let (written, synced): (Vec<u64>, Vec<u64>) = positions.into_iter().unzip();
        let is_synced =
            |positions: &[u64]| positions.iter().zip(&synced).all(|(position, synced)| synced >= position);
        let reached = self.awaited.take_if(|(_, positions)| is_synced(positions)).map(|(offset, _)| offset);
        self.synced = if is_synced(&written) { Some(offset) } else { reached.or(self.synced).or(Some(0)) };
        if self.synced != Some(offset) {
            self.awaited.get_or_insert((offset, written));
        }
    }
}
