//! An import from a Redis node, whose protocol is shown in `to_redis`.
//!
//! A task is the target for Redis, and the source for its own core, to which it is connected as a client. So the keys
//! take the same way as those of any other import.
//!
//! Redis pauses its writes at the first acknowledgement that is near enough to the end of its stream. It does not say when
//! that was, and resumes them after a timeout. A claim that comes later would lose those writes.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io;
use std::time::{Duration, Instant};

use base::NodeId;
use cluster::{REDIS_NODE, SlotSet};
use commands::Args;
use resp::Limits;
use runtime::executor;
use tls::channel::Channel;

use crate::client::input::{Input, Next};
use crate::core::Core;
use crate::migration::atomic::abort::fail_import_because;
use crate::migration::atomic::exports::{MigrationError, final_state};
use crate::migration::atomic::link::{APPLYING, Link, connect_to, establish_command, patience, range_words};
use crate::migration::wire::{self, SEND};
use crate::process::session::SessionId;

/// The source's own limits have already been applied.
const LIMITS: Limits = Limits { bulk_max: i64::MAX, authenticated: true };

/// Time between two acknowledgements.
const ACK_INTERVAL: Duration = Duration::from_millis(20);

/// Imports `slots`, as the migration `name`.
pub async fn import_from_redis(
    core: &RefCell<Core>,
    slots: &SlotSet,
    source: NodeId,
    name: NodeId,
) -> Result<(), MigrationError> {
    let (me, limit) = (core.borrow().cluster.my_id(), patience(&core.borrow()));
    let mut changes = log_in(core, source).await?;
    let pause = SourcePause::ask(&mut changes).await?;
    changes.expect(&format!("CLUSTER SYNCSLOTS CONF NODE-ID {me}"), "+OK").await?;
    changes
        .expect(&format!("CLUSTER SYNCSLOTS SYNC {name} {}", range_words(slots)), "+RDBCHANNELSYNCSLOTS")
        .await?;
    let mut snapshot = log_in(core, source).await?;
    snapshot.expect(&format!("CLUSTER SYNCSLOTS RDBCHANNEL {name}"), "+SLOTSSNAPSHOT").await?;
    let (session, mut own) = connect_to_core(core, source)?;
    own.expect(&establish_command(source, name, slots), "+OK").await?;
    let mut relay = Relay { core, source, name, own };
    let outcome = relay.run(Commands::new(snapshot, limit), Commands::new(changes, limit), pause).await;
    if outcome.is_err() {
        fail_import_because(&mut core.borrow_mut(), session, &final_state(outcome).1);
    }
    Ok(())
}

/// Connects to Redis as a node of its cluster. It may have adopted the least secret since it last announced its own.
async fn log_in(core: &RefCell<Core>, source: NodeId) -> Result<Link, MigrationError> {
    log_in_on(connect_to(core, source).await?, core, source).await
}

async fn log_in_on(mut link: Link, core: &RefCell<Core>, source: NodeId) -> Result<Link, MigrationError> {
    let own = core.borrow().cluster.find_node(source).and_then(|node| node.secret.as_deref().copied());
    let least = core.borrow().cluster.redis_secrets().min().copied();
    let mut outcome = Ok(());
    for secret in [own, least].into_iter().flatten() {
        outcome = link.log_in(REDIS_NODE, secret.as_str()).await;
        if outcome.is_ok() {
            break;
        }
    }
    Ok(outcome.map(|()| link)?)
}

fn connect_to_core(core: &RefCell<Core>, source: NodeId) -> io::Result<(SessionId, Link)> {
    let core = &mut *core.borrow_mut();
    let (user, now_ms) = (core.access.users().default_user().clone(), core.env.steady_ms());
    let (session, channel) = core.clients.connect_task(&format!("{source}:0"), user, now_ms)?;
    Ok((session, Link::new(channel, patience(core))))
}

/// Tells since when the source may have paused its writes.
struct SourcePause {
    /// How near to the end of the stream an acknowledgement must be, in bytes.
    lag_max: u64,
    length: Duration,
    /// The acknowledgements that are that near: their offsets, and when they were sent.
    acks: VecDeque<(u64, Instant)>,
}

impl SourcePause {
    async fn ask(link: &mut Link) -> Result<SourcePause, MigrationError> {
        let mut number = async |directive: &str| {
            let words = link.ask(&format!("CONFIG GET {directive}")).await?;
            let unknown =
                || format!("The source does not tell its {directive}: Redis 8.4 or newer is needed");
            words
                .get(1)
                .and_then(|value| value.parse::<u64>().ok())
                .ok_or_else(|| MigrationError::Failed(unknown()))
        };
        let lag_max = number("cluster-slot-migration-handoff-max-lag-bytes").await?;
        let length = Duration::from_millis(number("cluster-slot-migration-write-pause-timeout").await?);
        Ok(SourcePause { lag_max, length, acks: VecDeque::new() })
    }

    /// Forgets the acknowledgements that cannot have begun the pause, since the stream has grown to `offset`.
    fn note_stream(&mut self, offset: u64) {
        while self.acks.pop_front_if(|(acked, _)| acked.saturating_add(self.lag_max) < offset).is_some() {}
    }

    /// Whether the pause is certain to be in its first half, which leaves the second for the claim.
    fn is_young(&self, now: Instant) -> bool {
        self.acks.front().is_some_and(|(_, sent)| now.duration_since(*sent) < self.length / 2)
    }
}

/// The commands that Redis sends on one of its connections.
struct Commands {
    channel: Channel,
    limit: Duration,
    input: Input,
    /// The bytes of those that were passed on.
    offset: u64,
}

impl Commands {
    fn new(link: Link, limit: Duration) -> Commands {
        let (channel, unread) = link.into_parts();
        Commands { channel, limit, input: Input::with_rest(&unread), offset: 0 }
    }

    /// Waits up to `limit` for more bytes. Returns whether any have come.
    async fn receive(&mut self, limit: Duration) -> io::Result<bool> {
        let mut buffer = vec![0; SEND];
        let Some(count) = executor::with_timeout(limit, self.channel.read(&mut buffer)).await.transpose()?
        else {
            return Ok(false);
        };
        self.input.append(&buffer[..count]);
        if count == 0 { Err(io::Error::other("The source has closed the connection")) } else { Ok(true) }
    }

    async fn acknowledge(&mut self) -> io::Result<()> {
        let (offset, mut out) = (self.offset.to_string(), Vec::new());
        resp::write_command(&mut out, ["CLUSTER", "SYNCSLOTS", "ACK", APPLYING, &offset].iter());
        wire::write(&mut self.channel, &mut out, self.limit).await
    }
}

/// Passes the commands of Redis on to this core.
struct Relay<'a> {
    core: &'a RefCell<Core>,
    source: NodeId,
    name: NodeId,
    own: Link,
}

impl Relay<'_> {
    /// The changes wait at the source while the snapshot comes.
    async fn run(
        &mut self,
        mut snapshot: Commands,
        mut changes: Commands,
        mut pause: SourcePause,
    ) -> Result<(), MigrationError> {
        let silent = || MigrationError::Failed("Timed out waiting for the source".into());
        while !self.pass_on(&mut snapshot, "snapshot-eof").await? {
            snapshot.receive(snapshot.limit).await?.then_some(()).ok_or_else(silent)?;
        }
        drop(snapshot);
        self.own.end_snapshot().await?;
        let (mut heard, mut next_ack) = (Instant::now(), Instant::now());
        while !self.pass_on(&mut changes, "stream-eof").await? {
            pause.note_stream(changes.offset);
            if Instant::now() >= next_ack {
                pause.acks.push_back((changes.offset, Instant::now()));
                changes.acknowledge().await?;
                next_ack = Instant::now() + ACK_INTERVAL;
            }
            if changes.receive(ACK_INTERVAL).await? {
                heard = Instant::now();
            } else if heard.elapsed() > changes.limit {
                return Err(silent());
            }
        }
        pause.note_stream(changes.offset);
        self.own.end_changes().await?;
        let has_resumed = executor::with_timeout(pause.length / 4, self.has_source_given_up()).await;
        if has_resumed == Some(true) || !pause.is_young(Instant::now()) {
            return Err(MigrationError::Failed("The source may have resumed its writes".into()));
        }
        self.own.grant(None).await?;
        Ok(self.own.await_target().await?)
    }

    /// Whether the source has cancelled its task or has restarted, which it does not tell after the end of its stream. One
    /// that cannot be reached takes no writes either.
    async fn has_source_given_up(&self) -> bool {
        let Ok(link) = connect_to(self.core, self.source).await else { return false };
        let Ok(mut link) = log_in_on(link, self.core, self.source).await else { return true };
        let status = link.ask(&format!("CLUSTER MIGRATION STATUS ID {}", self.name)).await;
        !status.is_ok_and(|words| words.iter().any(|word| word == "stream-eof"))
    }

    /// Passes on the commands that have arrived whole. Returns whether `CLUSTER SYNCSLOTS last` was among them.
    async fn pass_on(&mut self, from: &mut Commands, last: &str) -> Result<bool, MigrationError> {
        loop {
            let next = from.input.next(&LIMITS).map_err(|error| io::Error::other(error.to_string()))?;
            if let Next::Incomplete = next {
                break;
            }
            let (bytes, parser) = from.input.request();
            let mut args = parser.args(bytes);
            let words: [&[u8]; 3] = std::array::from_fn(|_| args.next().unwrap_or_default());
            drop(args);
            let (args, copy) = (Args::new(&words), |link: &mut Link| {
                from.input.each_part(|part| link.queue().extend_from_slice(part.bytes()))
            });
            match () {
                () if args.is(0, "cluster") && args.is(2, last) => return Ok(true),
                // The sizes of the slots.
                () if args.is(0, "cluster") && args.is(2, "conf") => {}
                // The libraries stay if the import fails, as in Redis.
                () if args.is(0, "function") => {
                    let (_, mut own) = connect_to_core(self.core, self.source)?;
                    copy(&mut own);
                    own.expect_ok().await?;
                }
                () if commands::table::replicated_search(words[0]).is_some() && !words[1].is_empty() => {
                    crate::definitions::indexes::import(
                        &mut self.core.borrow_mut(),
                        parser.args(bytes).collect(),
                    )
                }
                () => copy(&mut self.own),
            }
            from.offset += from.input.request_len() as u64;
            from.input.advance();
        }
        self.own.end_commands().await?;
        self.own.flush().await?;
        Ok(false)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_counts_from_the_first_acknowledgement_near_the_end() {
        let (now, length) = (Instant::now(), Duration::from_secs(100));
        let acks = [(0, now), (500, now), (900, now)].into();
        let mut pause = SourcePause { lag_max: 100, length, acks };
        pause.note_stream(600);
        assert_eq!(pause.acks.len(), 2);
        assert!(pause.is_young(now + length / 3) && !pause.is_young(now + length / 2));
        pause.note_stream(1001);
        assert!(!pause.is_young(now), "no acknowledgement explains this pause");
    }
}
