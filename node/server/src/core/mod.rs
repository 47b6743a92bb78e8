//! One core: a complete cluster node on one thread.
//!
//! [`Core`] owns the state of all subjects. Commands run to completion without `await`, and one thread at a time accesses
//! the state: the core's own, or that of a coordinator that holds the core and visits it. So it needs no locks.
//! The files here are the places where subjects meet:
//!
//! - `event_loop` and `cron` call each subject in turn.
//! - `messages` and `cluster_effects` pass on what siblings and the cluster state machine ask for.
//! - `lifecycle` tells the subjects about a new configuration, a closed client, or the end of a pause or a script.
//! - `message` and `shared` gather what the subjects send to their siblings, and what they share with them.
//! - `tls_reload` reads changed certificates.

mod cluster_effects;
pub mod cron;
pub mod event_loop;
mod lifecycle;
pub mod message;
mod messages;
mod shared;
#[cfg(test)]
pub mod testing;
mod tls_reload;

use std::cell::RefCell;
use std::future::Future;
use std::rc::{Rc, Weak};
use std::sync::Arc;

use base::{NodeId, Random};
use cluster::Cluster;
use config::Config;
use runtime::{clock, executor};

pub use self::shared::Shared;
use crate::blocking::BlockedClients;
use crate::client::Clients;
use crate::client::held_replies::HeldReplies;
use crate::client::pause::Pause;
use crate::client::permissions::AccessControl;
use crate::client::postponed::PostponedWork;
use crate::cluster_node::ClusterNode;
use crate::cluster_node::maintenance::Maintenance;
use crate::coordinator::Coordinator;
use crate::core::message::Message;
use crate::definitions::Alignment;
use crate::defrag::Defrag;
use crate::eviction::Eviction;
use crate::group::Group;
use crate::ingress::Ingress;
use crate::keyspace::Data;
use crate::keyspace::watch::Watch;
use crate::mesh::Mesh;
use crate::metrics::questions::Questions;
use crate::migration::Migration;
use crate::process::env::Env;
use crate::process::{Process, random_u64};
use crate::propagation::Propagation;
use crate::pubsub::PubSub;
use crate::pubsub::monitor::Monitors;
use crate::relay::Relay;
use crate::replication::Replication;
use crate::scheduler::Scheduler;
use crate::scripts::Scripting;
use crate::search::Searches;
use crate::shutdown::CoreShutdown;
use crate::storage::{Aof, LoadState, Saves};
use crate::telemetry::Telemetry;
use crate::tracking::Tracking;

/// The whole state of one core. Each field belongs to one subject, which keeps its content private.
pub struct Core {
    /// Reference to itself, for the tasks it starts.
    own: Weak<RefCell<Core>>,
    pub env: Env,
    pub shared: Arc<Shared>,
    pub scheduler: Scheduler,
    pub random: Random,
    pub tls: tls::Settings,
    pub telemetry: Telemetry,
    pub mesh: Mesh<Message>,
    pub clients: Clients,
    pub access: AccessControl,
    pub pause: Pause,
    pub postponed: PostponedWork,
    pub held_replies: HeldReplies,
    pub cluster: Cluster,
    pub node: ClusterNode,
    pub maintenance: Maintenance,
    pub data: Data,
    pub watch: Watch,
    pub propagation: Propagation,
    pub coordinator: Coordinator,
    pub pubsub: PubSub,
    pub monitors: Monitors,
    pub tracking: Tracking,
    pub scripting: Scripting,
    pub alignment: Alignment,
    pub blocked: BlockedClients,
    pub eviction: Eviction,
    pub defrag: Defrag,
    pub saves: Saves,
    pub loading: LoadState,
    pub aof: Aof,
    pub replication: Replication,
    pub group: Group,
    pub migration: Migration,
    pub ingress: Ingress,
    pub relay: Relay,
    pub searches: Searches,
    pub shutdown: CoreShutdown,
    pub questions: Questions,
}

impl Core {
    /// Creates the core with number `index` of `process`.
    pub fn new(
        index: u16,
        process: Arc<Process>,
        shared: Arc<Shared>,
        config: Config,
        core_ids: Vec<NodeId>,
        cluster: Cluster,
        mut mesh: Mesh<Message>,
    ) -> Core {
        let (cores, access) = (mesh.cores(), AccessControl::new(process.users()));
        let env = Env::new(index, process, config.clone());
        mesh.set_node_ids(core_ids);
        let mut core = Core {
            own: Weak::new(),
            aof: Aof::new(&env, &shared.aof_progress),
            replication: Replication::new(&env, shared.replication.clone()),
            pubsub: PubSub::new(shared.directory.clone(), index),
            scripting: Scripting::new(&config, shared.scripts.clone(), index),
            env,
            shared,
            scheduler: Scheduler::new(),
            random: Random::new(random_u64()),
            tls: tls::Settings::default(),
            telemetry: Telemetry::default(),
            mesh,
            clients: Clients::new(index, cores),
            access,
            pause: Pause::default(),
            postponed: PostponedWork::default(),
            held_replies: HeldReplies::default(),
            cluster,
            node: ClusterNode::default(),
            maintenance: Maintenance::default(),
            data: Data::new(&config),
            watch: Watch::default(),
            propagation: Propagation::default(),
            coordinator: Coordinator::default(),
            monitors: Monitors::default(),
            tracking: Tracking::default(),
            alignment: Alignment::default(),
            blocked: BlockedClients::new(index),
            eviction: Eviction::default(),
            defrag: Defrag::default(),
            saves: Saves::new(clock::unix_ms() / 1000),
            loading: LoadState::default(),
            group: Group::new(&config),
            migration: Migration::default(),
            ingress: Ingress::default(),
            relay: Relay::default(),
            searches: Searches::default(),
            shutdown: CoreShutdown::default(),
            questions: Questions::default(),
        };
        core.apply_config(0, config);
        core.eviction.note_startup_memory(&core.env, &core.data);
        core
    }

    /// Stores a reference to the core in itself. Tasks can be started only after this.
    pub fn set_self_ref(core: &Rc<RefCell<Core>>) {
        core.borrow_mut().own = Rc::downgrade(core);
    }

    /// Starts a task. It gets the core, and must not keep it borrowed across an `await`.
    pub fn spawn<T>(&self, task: impl FnOnce(Rc<RefCell<Core>>) -> T + 'static)
    where
        T: Future<Output = ()> + 'static,
    {
        if let Some(core) = self.own.upgrade() {
            executor::spawn_local(task(core));
        }
    }
}
