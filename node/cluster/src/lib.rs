//! The cluster state machine of a Redis Cluster node: gossip, failure detection, failover and slot ownership.
//!
//! Cluster behaviour depends on timing, order and packet loss. Code tied to sockets and clocks cannot be tested for
//! these reliably, so this crate is sans-IO: bytes, events, commands and the time come in as arguments, effects come
//! out, and there are no other side effects. The server drives one [`Cluster`] per core with real sockets; `tests/sim`
//! drives a thousand over a simulated network with a seed.
//!
//! For each event, make one `handle_*`, `link_*`, `tick` or command call with the current time, then call
//! [`Cluster::poll_effect`] until it returns `None`. The time is in milliseconds since 1970 and must not run backwards
//! within a process: the driver adds monotonic time to the wall clock read at startup.
//!
//! The wire format is the cluster bus of Redis 7 and Valkey 8 and 9. The rules are those of the cluster specification
//! (<https://redis.io/docs/latest/operate/oss_and_stack/reference/cluster-spec/>).

#![forbid(unsafe_code)]

pub mod access;
mod addresses;
mod announced;
mod bans;
mod bootstrap;
mod candidacy;
mod canvass;
mod census;
mod claims;
mod command_error;
mod commands;
mod config;
mod connections;
mod copies;
mod debug;
mod effects;
mod election;
mod epoch;
mod failure;
mod fast_failure;
mod formation;
mod fsync_barrier;
mod gossip;
mod grants;
mod group;
mod handover;
mod handshake;
mod health;
mod heartbeat;
mod identities;
mod imports;
mod in_sync;
mod key_moves;
mod lapse;
mod leaving;
mod links;
mod manual_failover;
mod master_watch;
mod membership;
mod migration;
mod move_notes;
mod node;
mod nodes;
mod nodes_conf;
mod offers;
mod open_slots;
mod overruled;
mod placement;
mod position;
mod process_role;
mod publish;
mod queries;
mod random;
mod receive;
mod restart;
mod role;
mod saves;
mod seeds;
mod send;
mod shards;
mod sibling_watch;
mod siblings;
mod slot_commands;
mod slot_set;
mod slots;
mod split_slots;
mod stalls;
mod startup;
mod state;
mod stats;
mod stored;
mod successors;
mod tick;
pub mod trunk;
mod unheard_win;
mod voting;
pub mod wire;

pub use announced::{ANNOUNCED_LEN_MAX, can_announce};
pub use bootstrap::{bootstrap, join_new_cores, join_siblings, share_slots};
pub use command_error::CommandError;
pub use commands::{Client, Keys, Reply};
pub use config::{BUS_PORT_OFFSET, Config, EndpointType, NoFailover, Ports};
pub use copies::Copies;
pub use effects::{Effect, Level, Save};
pub use fsync_barrier::{FsyncBarrier, Write};
pub use gossip::REDIS_NODE;
pub use group::Contribution;
pub use handover::resolve_handovers;
pub use health::{DownReason, State};
pub use identities::{Found, restore_identities};
pub use in_sync::{Protection, Roster};
pub use key_moves::suspend_undone_imports;
pub use links::{ConnectFailure, LinkId};
pub use manual_failover::FailoverMode;
pub use move_notes::MoveNote;
pub use node::{Address, Flags, Node, NodeIndex};
pub use nodes::MAX_NODES;
pub use nodes_conf::ConfError;
pub use overruled::Overruled;
pub use placement::{BalanceMode, Place, plan as plan_shards, spread_votes};
pub use position::Position;
pub use publish::ProcessId;
pub use queries::{ClientTransport, LinkView};
pub use random::Random;
pub use seeds::Seed;
pub use shards::{Shard, ShardNode, ShardSlots, SlotNode};
pub use siblings::SiblingMessage;
pub use slot_commands::SetSlot;
pub use slot_set::{SLOT_BYTES, SlotBits, SlotSet, slots_of};
pub use slots::Owner;
pub use startup::UnownedSlots;
pub use state::{Cluster, Replication};
pub use stats::Stats;
pub use stored::Stored;
