//! HOTKEYS: tracks the keys that cost the most time and network traffic.
//!
//! A command is recorded when it has run, with its duration and the bytes of its request and reply. Its keys share both
//! costs evenly. The commands of a transaction are recorded one by one. A script counts as one command with the keys it
//! was given. On a replica the master's commands count as well. While tracking is off, it costs one branch per command.

mod heavy_hitters;
mod record;
mod reply;
pub mod report;

use base::Random;
use cluster::SlotSet;
use commands::Args;
use commands::table::CommandRef;
use runtime::clock;

use crate::process::random_u64;
use crate::telemetry::cpu::Cpu;
use crate::telemetry::hotkeys::heavy_hitters::HeavyHitters;

/// Options of a HOTKEYS session.
#[derive(Debug, Clone)]
pub struct TrackingOptions {
    /// Track keys by the run time of their commands.
    pub cpu: bool,
    /// Track keys by the bytes of requests and replies.
    pub net: bool,
    /// Number of keys to report.
    pub count: usize,
    /// Stops after this time.
    pub duration_ms: Option<u64>,
    /// Samples one in this many commands.
    pub ratio: u64,
    /// Tracks keys of these slots only.
    pub slots: Option<SlotSet>,
}

/// Accumulated cost of commands.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Cost {
    /// Run time in nanoseconds.
    pub ns: u64,
    /// Bytes of requests and replies.
    pub bytes: u64,
}

impl std::ops::AddAssign for Cost {
    fn add_assign(&mut self, other: Cost) {
        self.ns += other.ns;
        self.bytes += other.bytes;
    }
}

/// Resources used by the core up to a point in time.
struct ResourceUsage {
    at_ms: u64,
    cpu: Cpu,
    net_bytes: u64,
}

impl ResourceUsage {
    fn now(net_bytes: u64) -> ResourceUsage {
        ResourceUsage { at_ms: clock::unix_ms(), cpu: Cpu::of_thread(), net_bytes }
    }
}

/// A HOTKEYS session.
struct Session {
    options: TrackingOptions,
    start: ResourceUsage,
    /// `None` while tracking continues.
    end: Option<ResourceUsage>,
    /// Run time by key, in nanoseconds.
    by_cpu: HeavyHitters,
    /// Bytes by key.
    by_net: HeavyHitters,
    /// Cost of all commands.
    all: Cost,
    /// Cost of the commands on selected slots.
    selected: Cost,
    /// Cost of those that were sampled.
    sampled: Cost,
    /// Decides which commands are sampled.
    random: Random,
}

/// The current HOTKEYS session of a core, or the results of the last one.
#[derive(Default)]
pub struct Hotkeys {
    session: Option<Box<Session>>,
    is_on: bool,
}

impl Hotkeys {
    /// Whether commands are tracked.
    #[inline]
    pub fn is_on(&self) -> bool {
        self.is_on
    }

    /// Whether there is a session, running or stopped.
    pub fn has_session(&self) -> bool {
        self.session.is_some()
    }

    /// Starts a session. `net_bytes` is the core's network traffic so far.
    pub fn start(&mut self, options: TrackingOptions, net_bytes: u64) {
        let session = Session {
            options,
            start: ResourceUsage::now(net_bytes),
            end: None,
            by_cpu: HeavyHitters::default(),
            by_net: HeavyHitters::default(),
            all: Cost::default(),
            selected: Cost::default(),
            sampled: Cost::default(),
            random: Random::new(random_u64()),
        };
        *self = Hotkeys { session: Some(Box::new(session)), is_on: true };
    }

    /// Ends the session and keeps its results. `net_bytes` is the core's network traffic so far.
    pub fn stop(&mut self, net_bytes: u64) {
        if let Some(session) = &mut self.session {
            session.end = Some(ResourceUsage::now(net_bytes));
        }
        self.is_on = false;
    }

    /// Whether commands are tracked although the duration of the session has passed.
    pub fn is_overdue(&self, now_ms: u64) -> bool {
        self.session.as_ref().filter(|_| self.is_on).is_some_and(|session| {
            let spent = now_ms.saturating_sub(session.start.at_ms);
            session.options.duration_ms.is_some_and(|duration_ms| spent >= duration_ms)
        })
    }

    /// Records a command.
    pub fn record(&mut self, command: CommandRef, args: &Args<'_>, cost: Cost) {
        let Some(session) = &mut self.session else { return };
        session.all += cost;
        let (mut keys, mut is_selected) = (0, true);
        // A command with a malformed number of keys names none.
        let _ = command.each_key(args, &mut |i| {
            keys += 1;
            is_selected &=
                session.options.slots.as_ref().is_none_or(|slots| slots.contains(base::key_slot(args[i])));
        });
        if keys == 0 || !is_selected {
            return;
        }
        session.selected += cost;
        if session.options.ratio > 1 && session.random.below(session.options.ratio) != 0 {
            return;
        }
        session.sampled += cost;
        let _ = command.each_key(args, &mut |i| {
            if session.options.cpu {
                session.by_cpu.add(args[i], cost.ns / keys);
            }
            if session.options.net {
                session.by_net.add(args[i], cost.bytes / keys);
            }
        });
    }

    /// Deletes the results of the last session.
    pub fn reset(&mut self) {
        self.session = None;
    }
}
