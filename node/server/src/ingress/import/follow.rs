//! REPLICAOF on the ingress: the process follows a standalone server until REPLICAOF NO ONE.
//!
//! A task on the core that got the command has the link. Meanwhile all cores refuse the writes of clients, and keys
//! expire only when the source deletes them.

use std::cell::RefCell;
use std::convert::Infallible;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use base::Slot;
use commands::Error;
use futures_lite::future;
use replication::{Handshake, Id, ReplicaInfo, SnapshotReceiver, SyncReply};
use runtime::executor;
use runtime::log::{notice, warning};

use crate::client::pause::Resume;
use crate::cluster_node::HasCluster;
use crate::ingress::import::feed::Feed;
use crate::ingress::import::source::{Source, SourceLink};
use crate::ingress::import::{ApplyImport, apply, snapshot_loader};
use crate::process::{Process, random_u64, settings};
use crate::replication::HasReplication;
use crate::scheduler::tasks::Spawn;
use crate::tls::HasTls;
use crate::tls::channel::Channel;

/// Bytes per read.
const READ_BYTES: usize = 32 * 1024;

/// Pause after a failed attempt.
const RETRY: Duration = Duration::from_secs(1);

/// How often the source is told the offset. A WAIT there takes up to this long.
const ACK_INTERVAL: Duration = Duration::from_millis(100);

const NOT_ALL_SLOTS: Error =
    Error::new("ERR REPLICAOF needs a process whose cores are masters and serve all slots");

/// Follows a standalone server.
pub trait FollowSource: ApplyImport + HasCluster + HasReplication + HasTls + Resume + Spawn {}

/// Why a link has ended.
enum Ended {
    /// It is made again.
    Broken(String),
    /// The data of the source cannot be taken, so another try would fail as well.
    Unusable(String),
}

impl From<io::Error> for Ended {
    fn from(error: io::Error) -> Ended {
        Ended::Broken(error.to_string())
    }
}

/// Within a cross-core transaction: follows the server at this address from now on, or none.
///
/// # Errors
/// Keys of the source would belong to other processes.
pub fn set_source(host: &mut impl FollowSource, address: Option<(String, u16)>) -> Result<(), Error> {
    let (cores, follows, id) = (host.all_cores(), address.is_some(), random_u64());
    let has_replica = host.on_cores(&cores, |core| core.cluster().myself().is_replica()).contains(&true);
    let is_ours = |slot| host.cluster().serves(slot) || host.cluster().serving_sibling(slot).is_some();
    if follows && (has_replica || !Slot::all().all(is_ours)) {
        return Err(NOT_ALL_SLOTS);
    }
    let source = address.map(|(host, port)| Source { id, host, port, link: SourceLink::Down, offset: 0 });
    match std::mem::replace(&mut *host.env().process().import().source(), source) {
        Some(Source { link: SourceLink::Up, offset, .. }) => {
            notice!("Import stopped at offset {offset}")
        }
        Some(_) => {
            warning!("Import stopped while the link to the source was down. Some data may be missing.")
        }
        None => {}
    }
    host.on_cores(&cores, |core| {
        core.data_mut().set_imported(follows);
        core.update_expired_keys_mode();
    });
    let process = host.env().process().clone();
    host.spawn(move |core| Follower { core, process, id, feed: Feed::default(), history: None }.run());
    Ok(())
}

struct Follower<H> {
    core: Rc<RefCell<H>>,
    process: Arc<Process>,
    /// See [`Source::id`].
    id: u64,
    feed: Feed,
    /// The replication ID of the source, once all of its snapshot is here.
    history: Option<Id>,
}

impl<H: FollowSource> Follower<H> {
    async fn run(mut self) {
        while let Some(Source { host, port, .. }) =
            self.process.import().with(self.id, |source| source.clone())
        {
            notice!("Importing from {host}:{port}");
            let Err(ended) = self.link(&host, port).await;
            match self.report(SourceLink::Down).map(|()| ended) {
                Ok(Ended::Broken(why)) => warning!("The link to {host}:{port} is down: {why}"),
                Ok(Ended::Unusable(why)) => {
                    return warning!("The import from {host}:{port} has stopped: {why}");
                }
                Err(_) => return,
            }
            executor::sleep(RETRY).await;
        }
    }

    /// Publishes the state of the link. Fails if the process has another source by now, or none.
    fn report(&self, link: SourceLink) -> io::Result<()> {
        let reported = self
            .process
            .import()
            .with(self.id, |source| (source.link, source.offset) = (link, self.feed.offset));
        reported.ok_or(io::ErrorKind::ConnectionAborted.into())
    }

    fn timeout(&self) -> Duration {
        Duration::from_secs(u64::from(self.core.borrow().env().config().replication.repl_timeout))
    }

    async fn link(&mut self, host: &str, port: u16) -> Result<Infallible, Ended> {
        let (own, tls, greeting) = {
            let core = self.core.borrow();
            let resume = self.history.map(|id| (id, self.feed.offset));
            let greeting = ReplicaInfo {
                port: core.env().process().ingress_port(),
                resume,
                ..core.replication().replica_info(core.env())
            };
            (settings::source_address(core.env().config()), core.tls().to_master(), greeting)
        };
        let mut stream =
            Channel::connect(executor::resolve(host, port).await?, own, self.timeout(), tls).await?;
        let (mut handshake, mut bytes) = (Handshake::new(greeting), Vec::new());
        let (answer, used) = loop {
            stream.write_all(&handshake.output()).await?;
            self.read(&mut stream, &mut bytes).await?;
            if let Some(answer) =
                handshake.receive(&bytes).map_err(|failure| Ended::Broken(failure.to_string()))?
            {
                break answer;
            }
        };
        bytes.drain(..used);
        self.feed.drop_incomplete();
        match answer {
            SyncReply::Continue(id) => self.history = id.or(self.history),
            SyncReply::Full { place, payload } => {
                self.receive_snapshot(&mut stream, payload, &mut bytes).await?;
                (self.history, self.feed.offset) =
                    (place.map(|(id, _)| id), place.map_or(0, |(_, offset)| offset));
            }
        }
        self.report(SourceLink::Up)?;
        notice!("The import from {host}:{port} is in sync. New writes are being applied.");
        // Neither is dropped in the middle: commands that were read must run, or the offset would be wrong.
        let (acks, socket) =
            (acknowledge(self.process.clone(), self.id, stream.duplicate()), stream.duplicate());
        let commands = async {
            let ended = self.receive_commands(&mut stream, &mut bytes).await;
            socket.shut();
            ended
        };
        future::zip(commands, acks).await.0
    }

    /// Replaces `bytes` by the next ones.
    async fn read(&self, stream: &mut Channel, bytes: &mut Vec<u8>) -> io::Result<()> {
        bytes.resize(READ_BYTES, 0);
        let len = executor::with_deadline(self.timeout(), stream.read(bytes)).await?;
        bytes.truncate(len);
        if len == 0 { Err(io::Error::other("connection lost")) } else { Ok(()) }
    }

    async fn apply(&mut self, bytes: &[u8], link: SourceLink) -> Result<(), Ended> {
        self.feed.push(bytes);
        let is_wanted = |core: &H| core.env().process().import().with(self.id, |_| ()).is_some();
        apply(&self.core, &mut self.feed, is_wanted).await.map_err(Ended::Unusable)?;
        Ok(self.report(link)?)
    }

    /// Replaces all data by the snapshot that begins with `bytes`. Leaves there what follows it.
    async fn receive_snapshot(
        &mut self,
        stream: &mut Channel,
        mut payload: SnapshotReceiver,
        bytes: &mut Vec<u8>,
    ) -> Result<(), Ended> {
        (self.feed, self.history) = (Feed::replacing_all(), None);
        self.feed.expect_snapshot(snapshot_loader(&*self.core.borrow()));
        loop {
            let mut part = Vec::new();
            let end = payload.take(bytes, &mut part);
            self.apply(&part, SourceLink::ReceivingSnapshot).await?;
            match end {
                None => self.read(stream, bytes).await?,
                Some(_) if self.feed.is_in_snapshot() => {
                    return Err(Ended::Broken("its snapshot ends too soon".to_owned()));
                }
                Some(used) => {
                    bytes.drain(..used);
                    return Ok(());
                }
            }
        }
    }

    async fn receive_commands(
        &mut self,
        stream: &mut Channel,
        bytes: &mut Vec<u8>,
    ) -> Result<Infallible, Ended> {
        loop {
            self.apply(bytes, SourceLink::Up).await?;
            self.read(stream, bytes).await?;
        }
    }
}

/// Tells the source the offset until the link breaks or the import ends, then closes the link.
async fn acknowledge(process: Arc<Process>, id: u64, mut stream: Channel) {
    while let Some(offset) = process.import().with(id, |source| source.offset.to_string()) {
        let mut ack = Vec::new();
        resp::write_command(&mut ack, ["REPLCONF", "ACK", &offset].iter());
        if stream.write_all(&ack).await.is_err() {
            break;
        }
        executor::sleep(ACK_INTERVAL).await;
    }
    stream.shut();
}
