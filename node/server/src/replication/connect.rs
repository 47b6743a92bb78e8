//! The steps of a link to a master: connecting, the handshake, loading a snapshot, timeouts, and trying again.
//!
//! A core (`core_link`) and the process (`ingress::follow`) take the same steps. They differ in where the keys of a
//! snapshot go, and in how they apply the stream.
//!
//! A snapshot is loaded into a separate keyspace. Until it is complete and its checksum is right, clients read the old
//! data, and a broken link costs nothing. The price is memory for both keyspaces.

use std::cell::{Cell, RefCell};
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use base::probe::{self, Mark};
use replication::{Handshake, ReplicaInfo, SnapshotReceiver, SyncReply};
use runtime::log::{notice, routine, routine_warning, warning};
use runtime::{allocator, executor};
use rustls::ClientConfig;
use tls::channel::Channel;

use crate::core::Core;
use crate::process::env::Env;
use crate::process::settings;
use crate::replication::process::Source;
use crate::replication::upstream::Lineage;
use crate::replication::{Link, MasterReport, Replication, Scope};
use crate::storage::{ExpiredPolicy, Loading, Progress, StagedLoad};

/// The time between the beginnings of two attempts.
const INTERVAL: Duration = Duration::from_secs(1);

/// The longest time by which [`Ended::NoCopy`] delays the next attempt, in seconds.
const DELAY_MAX: u32 = 32;

/// A master that is silent for this long during a synchronization is sent an empty line. That must be well over the second
/// between its own empty lines, because Redis counts `repl-diskless-sync-delay` from the last byte of the replica.
const KEEPALIVE: Duration = Duration::from_secs(3);

/// Maximum time to load keys before other tasks run.
const SLICE: Duration = Duration::from_micros(500);

/// Why an attempt has ended.
#[derive(Clone)]
pub enum Ended {
    /// There is another task by now, or no master.
    Replaced,
    /// A full synchronization must wait until a sibling has finished its own.
    NoTurn,
    /// The link is made again.
    Broken(String),
    /// The same, but later each time: the old data cannot be kept. Each try costs both sides a snapshot, and may fill the disk.
    NoCopy(String),
    /// The data of the master cannot be taken, so another try would fail as well.
    Unusable(String),
}

impl From<io::Error> for Ended {
    fn from(error: io::Error) -> Ended {
        Ended::Broken(format!("I/O error trying to sync with PRIMARY: {error}"))
    }
}

pub(super) fn load_failed(why: String) -> Ended {
    Ended::Broken(format!("Failed trying to load the PRIMARY synchronization DB from socket: {why}"))
}

impl Replication {
    /// What this node tells a master about itself.
    pub fn replica_info(&self, env: &Env) -> ReplicaInfo {
        let config = &env.config().replication;
        let resume = self.upstream.as_ref().is_some_and(|upstream| upstream.lineage == Lineage::Prefix);
        let announced = config.replica_announce_port.of_core(usize::from(env.index()));
        let (plain, tls) = (env.port(), env.tls_port());
        let own = if env.config().tls.replication && tls != 0 { tls } else { plain };
        let uses_own_password = env.config().is_replicated() && config.masterauth.is_empty();
        ReplicaInfo {
            user: config.masteruser.clone(),
            password: if uses_own_password { &env.config().security.requirepass } else { &config.masterauth }
                .clone(),
            port: if announced != 0 { announced } else { own },
            ip: config.replica_announce_ip.clone(),
            resume: resume.then(|| (self.stream.history.id, self.offset())),
            ..ReplicaInfo::default()
        }
    }
}

/// The task that links to the master with this [`Source::id`]. When that changes, its next step fails.
pub struct LinkTask<'a> {
    core: &'a RefCell<Core>,
    scope: Scope,
    id: u64,
    attempted_at: Cell<Instant>,
    /// The seconds of the next pause, after [`Ended::NoCopy`]; otherwise 0.
    delay: Cell<u32>,
}

impl<'a> LinkTask<'a> {
    pub fn new(core: &'a RefCell<Core>, scope: Scope, id: u64) -> Self {
        LinkTask { core, scope, id, attempted_at: Cell::new(Instant::now()), delay: Cell::new(0) }
    }

    pub fn core(&self) -> &'a RefCell<Core> {
        self.core
    }

    pub fn id(&self) -> u64 {
        self.id
    }

    /// Runs `work` unless the task is replaced.
    pub fn with_source<R>(&self, work: impl FnOnce(&mut Source) -> R) -> Result<R, Ended> {
        let core = &mut *self.core.borrow_mut();
        let result = match self.scope {
            Scope::Core => core.replication.upstream_of(self.id).map(|it| work(&mut it.source)),
            Scope::Process => core.replication.process.with(|shared| shared.source(self.id).map(work)),
        };
        result.ok_or(Ended::Replaced)
    }

    /// Publishes the state of the link, and that the master has just been heard.
    pub fn report(&self, link: Link) -> Result<(), Ended> {
        let now = self.core.borrow().env.bus_now();
        self.with_source(|source| (source.master.link, source.master.heard_ms) = (link, now))
    }

    pub(super) async fn yield_now(&self) -> Result<(), Ended> {
        executor::yield_now().await;
        self.with_source(|_| ())
    }

    pub(super) fn check_silence(&self) -> Result<(), Ended> {
        let master = self.with_source(|source| source.master.clone())?;
        master.check_silence(&self.core.borrow().env).map_err(|why| Ended::Broken(why.to_owned()))
    }

    fn timeout(&self) -> Duration {
        Duration::from_secs(u64::from(self.core.borrow().env.config().replication.repl_timeout))
    }

    /// Opens a connection that takes up to `read_bytes` at once.
    pub async fn connect(
        &self,
        tls: Option<Arc<ClientConfig>>,
        read_bytes: usize,
    ) -> Result<Connection<'_>, Ended> {
        self.report(Link::Connecting)?;
        let MasterReport { host: name, port, .. } = self.with_source(|source| source.master.clone())?;
        routine!("Connecting to PRIMARY {name}:{port}");
        routine!("PRIMARY <-> REPLICA sync started");
        let address = executor::resolve(&name, port).await;
        let address =
            address.map_err(|e| Ended::Broken(format!("Unable to connect to PRIMARY {name}: {e}")))?;
        let own = settings::source_address(self.core.borrow().env.config());
        let stream = Channel::connect(address, own, self.timeout(), tls).await;
        let stream = stream.map_err(|e| Ended::Broken(format!("Error condition on socket for SYNC: {e}")))?;
        let socket = stream.socket().socket().try_clone()?;
        self.with_source(|source| source.socket = Some(socket))?;
        Ok(Connection { task: self, stream, buffer: vec![0; read_bytes], rest: 0..0 })
    }

    /// Notes that the link is down, and logs why. Returns whether to try again.
    pub fn goes_on_after(&self, ended: &Ended) -> bool {
        let address = self.with_source(|source| {
            source.close();
            if let Ended::Unusable(why) = ended {
                // The error in parentheses may quote keys and values.
                source.master.stopped = why.split(" (").next().map(str::to_owned);
            }
            format!("{}:{}", source.master.host, source.master.port)
        });
        let longer = (2 * self.delay.get()).clamp(1, probe::limit(DELAY_MAX, 2));
        self.delay.set(if matches!(ended, Ended::NoCopy(_)) { longer } else { 0 });
        match (ended, address) {
            (Ended::Replaced, _) | (_, Err(_)) => return false,
            (Ended::NoTurn, _) => notice!(
                "PRIMARY <-> REPLICA sync: Waiting for the full sync of another core, because of maxmemory"
            ),
            (Ended::Broken(why), Ok(address)) => {
                routine_warning!("The link to PRIMARY {address} is down: {why}")
            }
            (Ended::NoCopy(why), Ok(address)) => {
                warning!("The link to PRIMARY {address} is down: {why}. The next attempt is in {longer} s.")
            }
            (Ended::Unusable(why), Ok(address)) if self.core.borrow().env.config().is_replicated() => {
                warning!("Replication from {address} has stopped: {why}. A restart starts it again.")
            }
            (Ended::Unusable(why), Ok(address)) => {
                warning!("Replication from {address} has stopped: {why}. REPLICAOF starts it again.")
            }
        }
        !matches!(ended, Ended::Unusable(_))
    }

    /// Waits until the next attempt is due, but for no more than `longest` unless a copy has failed.
    pub async fn pause(&self, longest: Duration) {
        let usual = INTERVAL.saturating_sub(self.attempted_at.get().elapsed()).min(longest);
        executor::sleep(usual.max(Duration::from_secs(self.delay.get().into()))).await;
        self.attempted_at.set(Instant::now());
    }
}

/// The connection of one attempt.
pub struct Connection<'a> {
    task: &'a LinkTask<'a>,
    pub(super) stream: Channel,
    buffer: Vec<u8>,
    rest: Range<usize>,
}

impl Connection<'_> {
    /// What the handshake and the snapshot have left of the last read.
    pub fn received(&self) -> &[u8] {
        &self.buffer[self.rest.clone()]
    }

    pub async fn write(&mut self, bytes: &[u8]) -> Result<(), Ended> {
        Ok(executor::with_deadline(self.task.timeout(), self.stream.write_all(bytes)).await?)
    }

    /// Reads once. `None` if nothing comes within `wait`, and the link has not timed out yet.
    pub async fn read_within(&mut self, wait: Duration) -> Option<Result<(), Ended>> {
        self.rest = 0..0;
        let mut read = executor::with_timeout(wait, self.stream.read(&mut self.buffer)).await;
        // After a long iteration, the timer comes before the news that there is something to read.
        while read.is_none() && self.task.with_source(|source| source.has_input()).unwrap_or(false) {
            read = executor::with_timeout(KEEPALIVE, self.stream.read(&mut self.buffer)).await;
        }
        self.rest.end = match read {
            None => return self.task.check_silence().err().map(Err),
            Some(Ok(0)) => return Some(Err(io::Error::other("connection lost").into())),
            Some(Err(error)) => return Some(Err(error.into())),
            Some(Ok(len)) => len,
        };
        self.task.core.borrow_mut().telemetry.count_replication_input(self.rest.end);
        let now = self.task.core.borrow().env.bus_now();
        Some(self.task.with_source(|source| source.master.heard_ms = now))
    }

    /// Reads once. If the master's host has restarted, only sending something shows that the connection is gone.
    async fn read(&mut self) -> Result<(), Ended> {
        loop {
            match self.read_within(KEEPALIVE).await {
                Some(read) => return read,
                None => {
                    probe::mark(Mark::ReplicaProbesSilentMaster);
                    self.write(b"\n").await?
                }
            }
        }
    }

    /// Does the handshake, and returns the master's answer. Calls `accepted`, perhaps repeatedly, once that is certain to come.
    pub async fn shake_hands(
        &mut self,
        greeting: ReplicaInfo,
        accepted: impl AsyncFn(),
    ) -> Result<SyncReply, Ended> {
        self.task.report(Link::Handshake)?;
        let mut handshake = Handshake::new(greeting);
        loop {
            self.write(&handshake.output()).await?;
            self.read().await?;
            if let Some(upstream) = self.task.core.borrow_mut().replication.upstream_of(self.task.id) {
                upstream.left_behind = true;
            }
            let answer = handshake.receive(self.received());
            handshake.notes().iter().for_each(|note| routine!("{note}"));
            if handshake.is_accepted() || matches!(answer, Ok(Some(_))) {
                accepted().await;
            }
            if let Some((answer, used)) = answer.map_err(Ended::Broken)? {
                self.rest.start += used;
                return Ok(answer);
            }
        }
    }

    /// Loads the snapshot, and gives it to `install` when it is complete.
    pub async fn receive_snapshot(
        &mut self,
        payload: SnapshotReceiver,
        install: impl AsyncFnOnce(&mut StagedLoad) -> Result<(), Ended>,
    ) -> Result<(), Ended> {
        match payload.length() {
            Some(length) => {
                routine!("PRIMARY <-> REPLICA sync: receiving {length} bytes from primary to parser")
            }
            None => {
                routine!("PRIMARY <-> REPLICA sync: receiving streamed RDB from primary with EOF to parser")
            }
        }
        routine!("PRIMARY <-> REPLICA sync: Loading DB in memory");
        let mut memory = 0;
        let scope = self.task.scope;
        let mut staged = self.stage(&mut memory, |core| match scope {
            Scope::Core => StagedLoad::begin(&core.env, &core.data, ExpiredPolicy::Keep),
            Scope::Process => StagedLoad::begin_for_all_cores(core, ExpiredPolicy::Keep),
        });
        let outcome = match self.load(&mut staged, payload, &mut memory).await {
            Ok(()) => install(&mut staged).await,
            failed => failed,
        };
        staged.discard(self.task.core.borrow_mut().data.garbage_mut());
        self.task.core.borrow_mut().replication.add_staged_bytes(-memory);
        outcome.inspect(|()| notice!("PRIMARY <-> REPLICA sync: Finished with success"))
    }

    async fn load(
        &mut self,
        staged: &mut StagedLoad,
        mut payload: SnapshotReceiver,
        memory: &mut isize,
    ) -> Result<(), Ended> {
        let task = self.task;
        let failed = if task.scope == Scope::Core { load_failed } else { Ended::Unusable };
        let mut loading = Loading::new(task.core.borrow().env.now_ms(), payload.length().unwrap_or(0));
        loop {
            let mut bytes = Vec::new();
            let end = payload.take(self.received(), &mut bytes);
            loading.advance_to(payload.received());
            task.report(Link::ReceivingSnapshot(loading))?;
            self.stage(memory, |_| staged.feed(&bytes));
            while self.load_slice(staged, memory).map_err(failed)? == Progress::More {
                task.yield_now().await?;
            }
            if let Some(used) = end {
                self.rest.start += used;
                let truncated = "The snapshot received from the PRIMARY is truncated.";
                return staged.is_complete().then_some(()).ok_or(Ended::Broken(truncated.to_owned()));
            }
            self.read().await?;
        }
    }

    fn load_slice(&self, staged: &mut StagedLoad, memory: &mut isize) -> Result<Progress, String> {
        let progress = self.stage(memory, |core| staged.load_slice(&core.env, &core.data, SLICE))?;
        let core = &mut *self.task.core.borrow_mut();
        let added = staged.spread(core)?;
        *memory += added;
        core.replication.add_staged_bytes(added);
        Ok(progress)
    }

    /// Counts what `work` allocates as the `memory` of the snapshot, for which no key is evicted.
    fn stage<R>(&self, memory: &mut isize, work: impl FnOnce(&Core) -> R) -> R {
        let core = &mut *self.task.core.borrow_mut();
        let (result, allocated) = allocator::measure_allocation(|| work(core));
        *memory += allocated;
        core.replication.add_staged_bytes(allocated);
        result
    }
}
