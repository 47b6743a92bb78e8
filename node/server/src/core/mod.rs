//! One core: a complete cluster node on one thread.
//!
//! [`Core`] holds the whole state of the node. Commands run to completion without `await`, and no other thread accesses
//! the state, so it needs no locks.
//!
//! The parts of the state are defined in lower modules (`connections`, `data`, `observers`, `propagation`, `node`,
//! `siblings`, `turn`). The files here implement the work that involves several of these parts. `event_loop` and
//! `dispatch` call it.

pub mod cluster_effects;
pub mod cron;
pub mod event_loop;
pub mod key_events;
pub mod lifecycle;

use std::cell::RefCell;
use std::future::{Future, poll_fn};
use std::path::PathBuf;
use std::pin::pin;
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::task::Poll;

use base::Random;
use config::Config;
use runtime::executor;

use crate::client::Connections;
use crate::client::connection::Client;
use crate::cluster_node::ClusterNode;
use crate::keyspace::Data;
use crate::observers::Observers;
use crate::process::folders;
use crate::process::settings::nth_port;
use crate::process::shutdown::CoreShutdown;
use crate::process::{CoreLocation, Process};
use crate::propagation::Propagation;
use crate::scheduler::LoopIteration;
use crate::scripts::Scripting;
use crate::siblings::Siblings;
use crate::telemetry::Telemetry;

/// Maximum number of spare reply buffers.
const SPARE_BUFFERS: usize = 64;

/// Maximum capacity of a spare reply buffer, in bytes.
const SPARE_BUFFER_MAX: usize = 64 * 1024;

/// Initial capacity of a reply buffer, in bytes.
const NEW_BUFFER: usize = 1024;

/// One core's whole state.
pub struct Core {
    /// Reference to itself, for the tasks it starts.
    own: Weak<RefCell<Core>>,
    /// Index in the process, from 0.
    pub index: u16,
    /// State shared by all cores of the process.
    pub process: Arc<Process>,
    /// This core's copy of the configuration.
    pub config: Config,
    /// Its version.
    pub config_version: u64,
    /// The shutdown in progress, if any.
    pub shutdown: CoreShutdown,
    /// Random numbers for commands.
    pub random: Random,
    /// Scripts and functions.
    pub scripting: Scripting,
    /// Unix time in ms, updated once per event loop iteration.
    pub now_ms: u64,
    /// Clients, users and pending output.
    pub connections: Connections,
    /// The keyspace with its snapshots, saves, eviction and lazy freeing.
    pub data: Data,
    /// Clients that wait for key changes or messages: WATCH, blocking commands, pub/sub, tracking and MONITOR.
    pub observers: Observers,
    /// Commands on their way to replicas and the append-only file.
    pub propagation: Propagation,
    /// The core as a cluster node: the cluster state machine, the bus, and slot migrations.
    pub node: ClusterNode,
    /// Statistics and logs of commands.
    pub telemetry: Telemetry,
    /// The other cores of the process.
    pub siblings: Siblings,
    /// State of the current event loop iteration.
    pub turn: LoopIteration,
}

impl Core {
    /// Stores a reference to the core in itself. [`Core::spawn`] works only after this.
    pub fn set_self_ref(core: &Rc<RefCell<Core>>) {
        core.borrow_mut().own = Rc::downgrade(core);
    }

    /// Starts a task on this core.
    pub fn spawn<T>(&self, task: impl FnOnce(Rc<RefCell<Core>>) -> T + 'static)
    where
        T: Future<Output = ()> + 'static,
    {
        if let Some(core) = self.own.upgrade() {
            executor::spawn_local(task(core));
        }
    }

    /// Starts a task that reads or changes keys as they are now. It stands still while a script is suspended, whose
    /// changes are incomplete.
    pub fn spawn_between_scripts<T>(&self, task: impl FnOnce(Rc<RefCell<Core>>) -> T + 'static)
    where
        T: Future<Output = ()> + 'static,
    {
        self.spawn(|core| async move {
            let mut task = pin!(task(core.clone()));
            poll_fn(|context| {
                if core.borrow().scripting.is_busy() {
                    core.borrow_mut().scripting.wake_after_script(context.waker());
                    return Poll::Pending;
                }
                task.as_mut().poll(context)
            })
            .await;
        });
    }

    /// Ports, folder and CPU of this core.
    pub fn location(&self) -> &CoreLocation {
        &self.process.cores[usize::from(self.index)]
    }

    /// Port for clients; 0 for none.
    pub fn port(&self) -> u16 {
        nth_port(self.config.network.port, usize::from(self.index))
    }

    /// TLS port for clients; 0 for none.
    pub fn tls_port(&self) -> u16 {
        nth_port(self.config.tls.port, usize::from(self.index))
    }

    /// Folder for the files of this core.
    pub fn folder(&self) -> PathBuf {
        folders::folder(&self.config, self.location())
    }

    /// Takes a spare reply buffer, or allocates one.
    pub fn take_buffer(&mut self) -> Vec<u8> {
        self.connections.spare_buffers.pop().unwrap_or_else(|| Vec::with_capacity(NEW_BUFFER))
    }

    /// Gives a client a reply buffer if it has none.
    #[inline]
    pub fn ensure_reply_buffer(&mut self, client: &mut Client) {
        let ready = client.ready_mut();
        if ready.capacity() == 0 {
            ready.adopt_buffer(self.take_buffer());
        }
    }

    /// Memory of the spare reply buffers, in bytes.
    pub fn spare_memory(&self) -> u64 {
        self.connections.spare_buffers.iter().map(|buffer| buffer.capacity() as u64).sum()
    }

    /// Keeps a reply buffer for reuse, unless it is too large or there are enough.
    pub fn give_buffer(&mut self, buffer: Vec<u8>) {
        if self.connections.spare_buffers.len() < SPARE_BUFFERS
            && (1..=SPARE_BUFFER_MAX).contains(&buffer.capacity())
        {
            let mut buffer = buffer;
            buffer.clear();
            self.connections.spare_buffers.push(buffer);
        }
    }
}
