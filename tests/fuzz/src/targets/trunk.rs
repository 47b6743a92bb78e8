//! The frames between processes, at each stage of each end of a trunk. A bad one closes its connection with one line in
//! the log and reaches no core, and a core can handle whatever does.

use std::iter::from_fn;

use cluster::trunk::{self, Action, Notice, Order, Switch, TrunkId, frame};
use cluster::{Cluster, Config, Effect, Level, ProcessId, Random};

use super::Target;
use crate::answer;

pub(super) const TARGET: Target = Target {
    name: "trunk",
    about: "frames between Ringmaster processes",
    words: &["RCmb", "RMch", "RMpr", "RMtk", "\0\0\0\0", "\x01\0\0\0\0"],
    seeds,
    run,
    brief_runs: 2_000,
};

const NOW: u64 = 1_700_000_000_000;
const IP: &str = "10.0.0.1";
const FRAME_HEADER: usize = 16;
/// In the first byte of an input, beside the number of the step: the rest gets a correct header.
const FRAMED: u8 = 128;

struct Process {
    core: Cluster,
    switch: Switch,
}

impl Process {
    fn new(number: u8) -> Process {
        let line = |n: u8| {
            let myself = if n == number { "myself," } else { "" };
            format!("{n:040} {IP}:6379@16379 {myself}master - 0 0 {n} connected {n}\n")
        };
        let loaded = Cluster::load(&(line(1) + &line(2)), Config::default(), Random::from_number(1), NOW);
        let mut core = loaded.expect("the file is valid");
        core.use_trunks(0);
        let switch = Switch::new(ProcessId([number; 16]), vec![core.my_id()], core.switch_settings());
        Process { core, switch }
    }

    /// Lets the switch and the core act. Returns what the switch has done.
    fn act(&mut self, now: u64) -> Vec<Action> {
        self.switch.tick(now);
        let actions = Vec::from_iter(from_fn(|| self.switch.poll_action()));
        for action in &actions {
            match action {
                Action::Tell(_, notice) => self.core.handle_notices([notice], now),
                Action::Deliver(_, message) => _ = message.parts(),
                _ => {}
            }
        }
        self.core.publish(b"channel", b"text", false);
        while let Some(effect) = self.core.poll_effect() {
            if let Effect::Switch(order) = effect {
                self.switch.handle_order(0, order, now);
            }
        }
        actions
    }
}

/// Lets one process open a trunk to another and use it. `step` sees all bytes before their receiver, and may end that.
fn converse(mut step: impl FnMut(&mut Process, TrunkId, &[u8], u64) -> bool) {
    let mut ends = [Process::new(1), Process::new(2)];
    let target = trunk::Target { ip: IP.into(), id: ends[1].core.my_id(), port: 16379 };
    ends[0].switch.handle_order(0, Order::Dial(vec![target]), NOW);
    for round in 0..14 {
        let (from, now) = (round % 2, NOW + 200 * round as u64);
        for action in ends[from].act(now) {
            if let Action::Connect(id, _) = action {
                ends[0].switch.connected(id, IP);
                assert_eq!(ends[0].switch.take_output(id), Some(frame::knock()));
                assert_eq!(ends[1].switch.accepted(IP, IP, now), id);
            }
        }
        for id in ends[from].switch.senders() {
            let bytes = ends[from].switch.take_output(id).expect("it has output");
            if !step(&mut ends[1 - from], id, &bytes, now) {
                return;
            }
            ends[1 - from].switch.handle_data(id, &bytes, now);
        }
    }
}

fn seeds() -> Vec<Vec<u8>> {
    let mut seeds = Vec::new();
    converse(|_, _, bytes, _| {
        let step = (seeds.len() / 2) as u8;
        seeds.extend([[&[step], bytes].concat(), [&[step | FRAMED], &bytes[FRAME_HEADER..]].concat()]);
        true
    });
    seeds
}

fn run(input: &[u8]) -> u64 {
    let Some((first, rest)) = input.split_first() else { return 0 };
    let (is_framed, mut steps, mut outcome) = (first & FRAMED != 0, 0..first % 16, Vec::new());
    converse(|process, id, _, now| {
        if steps.next().is_some() {
            return true;
        }
        process.act(now);
        let header = if is_framed { frame::begin(rest.len()) } else { Vec::new() };
        process.switch.handle_data(id, &[&header, rest].concat(), now);
        let actions = process.act(now);
        let is_passed_on =
            |a: &Action| matches!(a, Action::Deliver(..) | Action::Tell(_, Notice::Packet { .. }));
        let passes = actions.iter().any(is_passed_on);
        for action in &actions {
            if let Action::Log(Level::Warning, text) = action {
                assert!(outcome.is_empty() && actions.contains(&Action::Close(id)) && !(is_framed && passes));
                outcome.extend(text.bytes().filter(u8::is_ascii_alphabetic));
            }
        }
        outcome.extend([u8::from(passes), actions.len().min(5) as u8]);
        false
    });
    answer((first % 16, outcome))
}
