//! Fault injection: which faults occur, when, and how they end.

use cluster::FailoverMode;

use crate::disk::Disk;
use crate::network::{Conditions, ConnId, NORMAL, Segment};
use crate::node::Waiting;
use crate::world::{Event, World};

/// A fault, or its end.
#[derive(Debug, Clone)]
pub enum Fault {
    /// Choose the next fault.
    Next,
    /// Start all cores of a stopped process.
    Restart(usize),
    /// Continue a frozen process.
    Continue(usize),
    /// End a partition by reconnecting these pairs of hosts.
    EndPartition(Vec<(usize, usize)>),
    /// Return to normal network conditions.
    RestoreNetwork,
}

impl World {
    fn hosts(&self) -> usize {
        self.nodes.last().map_or(0, |node| node.process + 1)
    }

    pub(crate) fn cores_of(&self, process: usize) -> Vec<usize> {
        (0..self.nodes.len()).filter(|i| self.nodes[*i].process == process).collect()
    }

    /// Starts injecting faults.
    pub fn start_faults(&mut self) {
        self.faults_on = true;
        let at = self.now + 5000; // the links need a moment first
        self.push(at, Event::Fault(Fault::Next));
    }

    /// Ends all faults.
    pub fn end_faults(&mut self) {
        self.faults_on = false;
        self.net.weather = NORMAL;
        self.net.heal();
        self.flush_stalled();
        for process in 0..self.hosts() {
            self.apply(Fault::Continue(process));
            self.apply(Fault::Restart(process));
        }
    }

    pub(crate) fn apply(&mut self, fault: Fault) {
        match fault {
            Fault::Next if self.faults_on => {
                self.draw_fault();
                let at = self.now + 200 + self.random.below(5000);
                self.push(at, Event::Fault(Fault::Next));
            }
            Fault::Next => {}
            Fault::Restart(process) if self.options.moves => {
                let cores = self.cores_of(process);
                if cores.iter().all(|i| self.nodes[*i].cluster.is_none()) {
                    self.boot_process(&cores);
                    cores.iter().for_each(|i| self.with(*i, |brain, now| brain.log_loaded(true, now)));
                }
            }
            Fault::Restart(process) => {
                for i in self.cores_of(process) {
                    if self.nodes[i].cluster.is_none() {
                        self.boot(i);
                        if self.random.one_in(2) {
                            // It has no log, only an older snapshot.
                            self.nodes[i].offset /= 2;
                            self.nodes[i].report_replication();
                            let offset = self.nodes[i].offset;
                            self.with(i, |brain, now| brain.snapshot_loaded(offset, now));
                        }
                    }
                }
            }
            Fault::Continue(process) => {
                self.stop_switch(process, false);
                for i in self.cores_of(process) {
                    self.go_on(i);
                }
            }
            Fault::EndPartition(pairs) => {
                for (a, b) in pairs {
                    self.net.set_blocked(a, b, false);
                }
                self.flush_stalled();
            }
            Fault::RestoreNetwork => self.net.weather = NORMAL,
        }
    }

    fn draw_fault(&mut self) {
        self.outcome.faults += 1;
        let process = self.random.below(self.hosts() as u64) as usize;
        let kind = self.random.below(12);
        self.trace(|world| {
            format!("draws fault {kind}, process {process} with nodes {:?}", world.cores_of(process))
        });
        match kind {
            0..=2 => {
                self.crash_process(process, false);
            }
            3 => {
                self.crash_process(process, true);
            }
            4..=5 => {
                let mut cores = self.cores_of(process);
                if self.options.trunks && cores.len() > 1 && kind == 5 {
                    cores = vec![cores[self.random.below(cores.len() as u64) as usize]];
                } else {
                    self.stop_switch(process, true);
                }
                for i in cores {
                    self.nodes[i].stopped = self.nodes[i].cluster.is_some();
                }
                let at = self.now + 50 + self.random.below(10_000);
                self.push(at, Event::Fault(Fault::Continue(process)));
            }
            6..=8 => self.partition(),
            9 => self.break_links(),
            10 => {
                self.net.weather = Conditions {
                    delay_ms: self.random.below(100),
                    jitter_ms: 1 + self.random.below(500),
                    loss_one_in: 3 + self.random.below(50),
                };
                let at = self.now + 500 + self.random.below(8000);
                self.push(at, Event::Fault(Fault::RestoreNetwork));
            }
            // Orders that cross each other, for different shards and for the same.
            _ => (0..=self.random.below(8)).for_each(|_| self.fail_over_by_hand()),
        }
    }

    /// Isolates a random group of hosts, in both directions or in one.
    fn partition(&mut self) {
        let hosts = self.hosts();
        let size = 1 + self.random.below(hosts as u64 / 2) as usize;
        let mut inside = vec![false; hosts];
        for _ in 0..size {
            inside[self.random.below(hosts as u64) as usize] = true;
        }
        let (outward, inward) =
            [(true, true), (true, true), (true, false), (false, true)][self.random.below(4) as usize];
        let mut pairs = Vec::new();
        for a in (0..hosts).filter(|a| inside[*a]) {
            for b in (0..hosts).filter(|b| !inside[*b]) {
                pairs.extend(outward.then_some((a, b)));
                pairs.extend(inward.then_some((b, a)));
            }
        }
        self.trace(|_| format!("cuts {inside:?} off, outward {outward}, inward {inward}"));
        for &(a, b) in &pairs {
            self.net.set_blocked(a, b, true);
        }
        let at = self.now + 100 + self.random.below(15_000);
        self.push(at, Event::Fault(Fault::EndPartition(pairs)));
    }

    /// Resets some connections.
    fn break_links(&mut self) {
        let ids: Vec<ConnId> = self.net.ids();
        for _ in 0..10.min(ids.len()) {
            let id = ids[self.random.below(ids.len() as u64) as usize];
            for end in 0..2 {
                self.deliver(id, end, Segment::Fin);
            }
        }
    }

    fn fail_over_by_hand(&mut self) {
        let i = self.random.below(self.nodes.len() as u64) as usize;
        let mode = if self.random.one_in(3) { FailoverMode::Force } else { FailoverMode::Graceful };
        if self.nodes[i].runs() {
            self.with(i, |brain, now| {
                if brain.failover(mode, "sim", now).is_err() {
                    // A master asks a replica itself, as in a shutdown that is then aborted.
                    brain.leave(true, now);
                    brain.stay();
                }
            });
        }
    }

    pub(crate) fn crash_process(&mut self, process: usize, host: bool) {
        for i in self.cores_of(process) {
            self.crash(i, host);
        }
    }

    /// Ends the process of a node. Its kernel closes its connections, unless the whole host goes down.
    pub(crate) fn crash(&mut self, i: usize, host: bool) {
        let Some(brain) = self.nodes[i].cluster.take() else { return };
        self.switches.remove(&self.nodes[i].process);
        let node = &mut self.nodes[i];
        node.crashed = (self.options.moves && !node.disk.has_unsaved_commitments()).then_some(brain);
        node.stopped = false;
        node.host_up = !host;
        node.life += 1;
        node.disk = Disk::default();
        if host {
            node.conf.clone_from(&node.synced_conf);
        }
        let mut conns: Vec<(ConnId, usize)> = std::mem::take(&mut node.links).into_values().collect();
        conns.sort_unstable();
        for waiting in std::mem::take(&mut node.waiting) {
            if let Waiting::Accept(conn) = waiting {
                conns.push((conn, 1));
            }
        }
        for (conn, end) in conns {
            if let Some(open) = self.net.conns.get_mut(&conn) {
                open.ends[end].open = false;
                // A host that is down sends nothing. When it is up again, it replies with a reset.
                if !host {
                    self.post(conn, 1 - end, Segment::Fin);
                }
            }
        }
        if self.faults_on {
            // A supervisor also restarts a process that died between two effects.
            let process = self.nodes[i].process;
            let at = self.now + 100 + self.random.below(15_000);
            self.push(at, Event::Fault(Fault::Restart(process)));
        }
    }

    fn go_on(&mut self, i: usize) {
        if !self.nodes[i].stopped {
            return;
        }
        self.nodes[i].stopped = false;
        self.nodes[i].unreachable_voters.clear(); // it could not notice anything while it was stopped
        for waiting in std::mem::take(&mut self.nodes[i].waiting) {
            match waiting {
                Waiting::Parcel(conn, end, parcel) => {
                    self.deliver(conn, end, parcel);
                }
                Waiting::Accept(conn) => self.accept(conn),
                Waiting::Sibling(from, message) => {
                    self.with(i, |brain, now| brain.handle_sibling(from, message, now));
                }
            }
        }
        self.take_notices(i);
        self.with(i, |brain, now| brain.tick(now));
    }

    /// Delivers data that partitions held back, where that is possible again.
    fn flush_stalled(&mut self) {
        for ((id, end), held) in std::mem::take(&mut self.net.stalled) {
            let Some(conn) = self.net.conns.get(&id) else { continue };
            let (from, to) = (conn.ends[1 - end].node, conn.ends[end].node);
            if self.net.passes(self.nodes[from].process, self.nodes[to].process) {
                held.iter().for_each(|_| self.post(id, end, Segment::Resent));
                let queue = self.net.resent.entry((id, end)).or_default();
                held.into_iter().rev().for_each(|parcel| queue.push_front(parcel));
            } else {
                self.net.stalled.insert((id, end), held);
            }
        }
    }
}
