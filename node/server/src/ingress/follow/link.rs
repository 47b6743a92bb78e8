//! The task that connects to the master of the process, synchronizes, applies the stream and acknowledges it.

use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::io;
use std::ops::Range;
use std::rc::Rc;
use std::time::{Duration, Instant};

use replication::{Handshake, Id, ReplicaInfo, SnapshotReceiver, SyncReply};
use runtime::log::{notice, warning};
use runtime::{allocator, executor};

use crate::ingress::follow::apply::{Failure, apply, parse};
use crate::ingress::follow::commands::Commands;
use crate::ingress::follow::failover::end_failover;
use crate::ingress::follow::install::install;
use crate::ingress::follow::{FollowHost, with_cores};
use crate::ingress::import::without_error;
use crate::process::settings;
use crate::replication::process::{Failover, Shared, Source, is_whole};
use crate::replication::{Link, MasterReport};
use crate::storage::{Loading, Progress, StagedLoad};
use crate::tls::channel::Channel;

/// Bytes per read and core. All cores are held while the commands of one read run.
const READ_BYTES: usize = 64 * 1024;

/// The time between the beginnings of two attempts, and between two acknowledgements.
const INTERVAL: Duration = Duration::from_secs(1);

/// The time between two acknowledgements while the master waits for an fsync.
const FSYNC_POLL: Duration = Duration::from_millis(5);

/// Maximum time to load keys before other tasks run.
const SLICE: Duration = Duration::from_micros(500);

/// Why a link has ended.
pub(super) enum Ended {
    /// The process has another master by now, or none.
    Replaced,
    /// It is made again.
    Broken(String),
    /// The data of the master cannot be taken, so another try would fail as well.
    Unusable(String),
}

impl Ended {
    pub(super) fn not_whole() -> Ended {
        Ended::Broken("the cores of this process are not the masters of all slots".to_owned())
    }
}

impl From<io::Error> for Ended {
    fn from(error: io::Error) -> Ended {
        Ended::Broken(error.to_string())
    }
}

/// Follows the master with this [`Source::id`] until it is replaced.
pub(super) async fn run(host: Rc<RefCell<impl FollowHost>>, id: u64) {
    let follower = Follower { host: &host, id, staged_bytes: Cell::new(0) };
    while let Ok(MasterReport { host: name, port, .. }) = follower.with_source(|source| source.master.clone())
    {
        notice!("Connecting to PRIMARY {name}:{port}");
        let start = Instant::now();
        let Err(ended) = follower.link(&name, port).await;
        let stopped =
            if let Ended::Unusable(why) = &ended { Some(without_error(why).to_owned()) } else { None };
        let is_current = follower.with_source(|source| {
            source.disconnect();
            let master = &mut source.master;
            if std::mem::replace(&mut master.link, Link::Down).is_up() {
                master.down_since_ms = master.heard_ms;
            }
            (master.stopped, master.unapplied) = (stopped, 0);
        });
        match is_current.map(|()| ended) {
            Ok(Ended::Broken(why)) => warning!("The link to PRIMARY {name}:{port} is down: {why}"),
            Ok(Ended::Unusable(why)) => {
                return warning!(
                    "Replication from {name}:{port} has stopped: {why}. REPLICAOF starts it again."
                );
            }
            Ok(Ended::Replaced) | Err(_) => return,
        }
        end_failover(&host, false).await;
        executor::sleep(INTERVAL.saturating_sub(start.elapsed())).await;
    }
}

struct Follower<'a, H> {
    host: &'a RefCell<H>,
    id: u64,
    /// The memory of the snapshot that is being loaded.
    staged_bytes: Cell<isize>,
}

/// Runs `work` if the master with this `id` is still that of the process.
fn if_current<R>(host: &impl FollowHost, id: u64, work: impl FnOnce(&mut Source) -> R) -> Result<R, Ended> {
    host.env().process().replication().with(|shared| shared.source(id).map(work)).ok_or(Ended::Replaced)
}

impl<H: FollowHost> Follower<'_, H> {
    fn with_source<R>(&self, work: impl FnOnce(&mut Source) -> R) -> Result<R, Ended> {
        if_current(&*self.host.borrow(), self.id, work)
    }

    fn shared<R>(&self, work: impl FnOnce(&mut Shared) -> R) -> R {
        self.host.borrow().env().process().replication().with(work)
    }

    /// Publishes the state of the link, and that the master has just been heard.
    fn report(&self, link: Link) -> Result<(), Ended> {
        let now = self.host.borrow().env().bus_now();
        self.with_source(|source| (source.master.link, source.master.heard_ms) = (link, now))
    }

    fn timeout(&self) -> Duration {
        Duration::from_secs(u64::from(self.host.borrow().env().config().replication.repl_timeout))
    }

    async fn link(&self, name: &str, port: u16) -> Result<Infallible, Ended> {
        if !is_whole(self.host.borrow().cluster()) {
            return Err(Ended::not_whole());
        }
        self.report(Link::Connecting)?;
        let (own, tls) = {
            let host = self.host.borrow();
            (settings::source_address(host.env().config()), host.tls_to_master())
        };
        let mut stream =
            Channel::connect(executor::resolve(name, port).await?, own, self.timeout(), tls).await?;
        let socket = stream.socket().socket().try_clone()?;
        self.with_source(|source| source.socket = Some(socket))?;
        self.report(Link::Handshake)?;
        let cores = self.host.borrow().env().process().core_count();
        let (greeting, mut buffer) = (self.greeting(), vec![0; READ_BYTES * cores]);
        let (mut handshake, position) = (Handshake::new(greeting.clone()), greeting.resume);
        let (answer, mut rest) = loop {
            stream.write_all(&handshake.output()).await?;
            let len = self.read(&mut stream, &mut buffer).await?;
            let answer = handshake.receive(&buffer[..len]);
            handshake.notes().iter().for_each(|note| notice!("{note}"));
            if let Some((answer, used)) = answer.map_err(|failure| Ended::Broken(failure.to_string()))? {
                break (answer, used..len);
            }
        };
        end_failover(self.host, true).await;
        match answer {
            SyncReply::Continue(id) => self.host.borrow_mut().replication_mut().change_process(|shared| {
                let is_unchanged = shared.position() == position && shared.source(self.id).is_some();
                is_unchanged
                    .then(|| shared.resume(id))
                    .ok_or(Ended::Broken("the keys have changed".to_owned()))
            })?,
            SyncReply::Full { place, payload } => {
                let received = self.receive_snapshot(&mut stream, payload, place, &mut buffer, rest).await;
                self.host.borrow_mut().replication_mut().add_staged_bytes(-self.staged_bytes.take());
                rest = received?;
            }
        }
        self.receive_commands(&mut stream, &mut buffer, rest).await
    }

    /// What the process tells the master about itself.
    fn greeting(&self) -> ReplicaInfo {
        let host = self.host.borrow();
        let (config, own) = (host.env().config(), host.replication().replica_info(host.env()));
        let tls_port = if config.tls.replication { config.ringmaster.ingress_tls_port } else { 0 };
        let ports = [config.replication.replica_announce_port.of_core(0), tls_port, config.ingress_port()];
        let (resume, failover) = self.shared(|shared| (shared.position(), shared.failover()));
        let port = ports.into_iter().find(|port| *port != 0).unwrap_or(0);
        // By this a core of the same process refuses to be the master.
        let capability = host.env().process().run_id().to_owned();
        ReplicaInfo { port, resume, capability, fails_over: failover == Some(Failover::InProgress), ..own }
    }

    /// Reads once into `buffer` and returns the number of bytes.
    async fn read(&self, stream: &mut Channel, buffer: &mut [u8]) -> io::Result<usize> {
        let start = Instant::now();
        while start.elapsed() < self.timeout() {
            match executor::with_timeout(INTERVAL, stream.read(buffer)).await {
                Some(read) => return not_empty(read?),
                // If the master's host has restarted, only sending something shows that the connection is gone.
                None => stream.write_all(b"\n").await?,
            }
        }
        Err(io::ErrorKind::TimedOut.into())
    }

    /// Replaces all data by the snapshot that begins with the bytes `rest` of `buffer`. Returns those that follow it.
    async fn receive_snapshot(
        &self,
        stream: &mut Channel,
        mut payload: SnapshotReceiver,
        place: Option<(Id, u64)>,
        buffer: &mut [u8],
        mut rest: Range<usize>,
    ) -> Result<Range<usize>, Ended> {
        notice!("PRIMARY <-> REPLICA sync: Loading DB in memory");
        let (mut staged, mut loading) = {
            let host = self.host.borrow();
            let loading = Loading::new(host.env().now_ms(), payload.length().unwrap_or(0));
            (StagedLoad::begin_for_all_cores(host.env(), host.data()), loading)
        };
        let load_slice = |staged: &mut StagedLoad, bytes: &[u8]| {
            let host = &mut *self.host.borrow_mut();
            let (progress, allocated) = allocator::measure_allocation(|| {
                staged.feed(bytes);
                staged.load_slice(host.env(), host.data(), SLICE)
            });
            self.staged_bytes.update(|bytes| bytes + allocated);
            host.replication_mut().add_staged_bytes(allocated);
            progress.map_err(Ended::Unusable)
        };
        let used = loop {
            let mut bytes = Vec::new();
            let end = payload.take(&buffer[rest.clone()], &mut bytes);
            loading.advance_to(payload.received());
            self.report(Link::ReceivingSnapshot(loading))?;
            while load_slice(&mut staged, &std::mem::take(&mut bytes))? == Progress::More {
                executor::yield_now().await;
            }
            match end {
                Some(used) => break used,
                None => rest = 0..self.read(stream, buffer).await?,
            }
        };
        if !staged.is_complete() {
            return Err(Ended::Broken("its snapshot ends too soon".to_owned()));
        }
        with_cores(self.host, |host| {
            if let Err(replaced) = if_current(host, self.id, |_| ()) {
                return Some(Err(replaced));
            }
            let (installed, db) = (install(host, &mut staged)?, staged.stream_db());
            host.replication_mut().change_process(|shared| match installed {
                Ok(()) => shared.restart(place, db),
                Err(_) => shared.break_history(),
            });
            Some(installed)
        })
        .await?;
        notice!("PRIMARY <-> REPLICA sync: Finished with success");
        Ok(rest.start + used..rest.end)
    }

    /// Applies the stream, which begins with the bytes `rest` of `buffer`.
    async fn receive_commands(
        &self,
        stream: &mut Channel,
        buffer: &mut [u8],
        mut rest: Range<usize>,
    ) -> Result<Infallible, Ended> {
        let (mut commands, mut acks) = (Commands::new(self.shared(|shared| shared.db())), Acks::default());
        let mut heard = Instant::now();
        self.report(Link::Following)?;
        loop {
            parse(&mut *self.host.borrow_mut(), &mut commands, &buffer[rest]);
            if !commands.complete_bytes().0.is_empty() {
                with_cores(self.host, |host| self.apply(host, &commands)).await?;
                commands.remove_complete();
            }
            commands.error.take().map_or(Ok(()), |why| Err(Ended::Unusable(why)))?;
            self.with_source(|source| source.master.unapplied = commands.bytes().len() as u64)?;
            let wait =
                self.acknowledge(stream, &mut acks, std::mem::take(&mut commands.asks_for_ack)).await?;
            rest = match executor::with_timeout(wait, stream.read(buffer)).await {
                Some(read) => 0..not_empty(read?)?,
                None if heard.elapsed() < self.timeout() => 0..0,
                None => return Err(Ended::Broken("PRIMARY timeout: no data nor PING received".to_owned())),
            };
            if !rest.is_empty() {
                heard = Instant::now();
                self.report(Link::Following)?;
            }
        }
    }

    /// Within a cross-core transaction: runs the complete commands, and appends them to the stream of the process.
    fn apply(&self, host: &mut H, commands: &Commands) -> Option<Result<(), Ended>> {
        match if_current(host, self.id, |source| source.socket.is_some()) {
            Ok(true) => {}
            Ok(false) => return Some(Err(Ended::Broken("it was closed".to_owned()))),
            Err(replaced) => return Some(Err(replaced)),
        }
        let (applied, (bytes, db)) = (apply(host, commands)?, commands.complete_bytes());
        host.replication_mut().change_process(|shared| match applied {
            Ok(()) => shared.relay(bytes, db),
            Err(_) => shared.break_history(),
        });
        Some(applied.map_err(|Failure { why, is_unknown }| match is_unknown {
            true => Ended::Unusable(why),
            false => Ended::Broken(format!("== CRITICAL == {why}, so a full synchronization follows")),
        }))
    }

    /// Tells the master the offset if it `is_asked` or that is due. Returns the time until the next one is.
    async fn acknowledge(
        &self,
        stream: &mut Channel,
        acks: &mut Acks,
        is_asked: bool,
    ) -> io::Result<Duration> {
        let interval = |acks: &Acks| {
            if acks.synced.is_some_and(|synced| synced < acks.asked) { FSYNC_POLL } else { INTERVAL }
        };
        let wait = acks.last.map_or(Duration::ZERO, |last| interval(acks).saturating_sub(last.elapsed()));
        if !is_asked && !wait.is_zero() {
            return Ok(wait);
        }
        let offset = self.shared(|shared| shared.position()).map_or(0, |(_, offset)| offset);
        acks.asked = if is_asked { offset } else { acks.asked };
        acks.note_fsyncs(&mut *self.host.borrow_mut(), offset);
        let mut words = vec!["REPLCONF".to_owned(), "ACK".to_owned(), offset.to_string()];
        words.extend(acks.synced.iter().flat_map(|synced| ["FACK".to_owned(), synced.to_string()]));
        let mut bytes = Vec::new();
        resp::write_command(&mut bytes, words.iter());
        executor::with_deadline(self.timeout(), stream.write_all(&bytes)).await?;
        acks.last = Some(Instant::now());
        Ok(interval(acks))
    }
}

fn not_empty(len: usize) -> io::Result<usize> {
    if len == 0 { Err(io::Error::other("connection lost")) } else { Ok(len) }
}

/// What the master was told, and what it waits for.
#[derive(Default)]
struct Acks {
    last: Option<Instant>,
    /// The offset at which it has last asked.
    asked: u64,
    /// The offset up to which the AOFs of all cores are synced; `None` while they are not on.
    synced: Option<u64>,
    /// A later offset, with the position that the AOF of each core had there.
    awaited: Option<(u64, Vec<u64>)>,
}

impl Acks {
    /// Finds out how far the AOFs are synced. `offset` is the present one.
    fn note_fsyncs(&mut self, host: &mut impl FollowHost, offset: u64) {
        if !host.env().config().persistence.appendonly {
            return (self.synced, self.awaited) = (None, None);
        }
        if self.synced == Some(offset) || host.begin_cross_core(true).is_err() {
            return;
        }
        let positions = host.on_cores(&host.all_cores(), |core| core.aof_positions());
        host.end_cross_core(false);
        let Some((written, synced)) = positions.into_iter().collect::<Option<(Vec<u64>, Vec<u64>)>>() else {
            return (self.synced, self.awaited) = (None, None);
        };
        let is_synced =
            |positions: &[u64]| positions.iter().zip(&synced).all(|(position, synced)| synced >= position);
        let reached = self.awaited.take_if(|(_, positions)| is_synced(positions)).map(|(offset, _)| offset);
        self.synced = if is_synced(&written) { Some(offset) } else { reached.or(self.synced).or(Some(0)) };
        if self.synced != Some(offset) {
            self.awaited.get_or_insert((offset, written));
        }
    }
}
