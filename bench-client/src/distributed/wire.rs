//! The transmitted form of a [`Tick`]. Nodes are identified by address, because each generator numbers them
//! differently. Histograms are in HdrHistogram's compressed format.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::Range;

use hdrhistogram::serialization::Deserializer;
use serde::{Deserialize, Serialize};

use crate::engine::Run;
use crate::stats::{Cell, Counts, CpuUsage, Latencies, RangeTick, Tick, encode};

/// The counters of one thread for one second, in transmitted form.
#[derive(Debug, Serialize, Deserialize)]
pub struct WireTick {
    thread: usize,
    span_ns: (u64, u64),
    sent_until_ns: Option<u64>,
    nodes: Vec<(SocketAddr, Counts)>,
    cells: Vec<WireCell>,
    errors: BTreeMap<String, u64>,
    ranges: Vec<RangeTick>,
    lag: Vec<u8>,
    effort: CpuUsage,
}

#[derive(Debug, Serialize, Deserialize)]
struct WireCell {
    /// Its index in `nodes`.
    node: usize,
    command: u16,
    misses: u64,
    #[serde(default)]
    after_end: u64,
    service: Vec<u8>,
    response: Option<Vec<u8>>,
}

fn decode(bytes: &[u8]) -> Option<Latencies> {
    Deserializer::new().deserialize(&mut &bytes[..]).ok()
}

impl WireTick {
    /// Converts a tick of `run` for transmission.
    pub fn pack(run: &Run, tick: &Tick) -> WireTick {
        let map = run.topology.map();
        let cell = |(index, cell): (usize, &Option<Box<Cell>>)| {
            let cell = cell.as_ref()?;
            Some(WireCell {
                node: index / tick.commands,
                command: (index % tick.commands) as u16,
                misses: cell.misses,
                after_end: cell.after_end,
                service: encode(&cell.service),
                response: cell.response.as_ref().map(encode),
            })
        };
        let nodes = map.nodes.iter().enumerate();
        WireTick {
            thread: tick.thread,
            span_ns: tick.span_ns,
            sent_until_ns: tick.sent_until_ns,
            nodes: nodes.map(|(i, node)| (*node, tick.counts.get(i).cloned().unwrap_or_default())).collect(),
            cells: tick.cells.iter().enumerate().filter_map(cell).collect(),
            errors: tick.errors.clone(),
            ranges: tick.ranges.clone(),
            lag: encode(&tick.lag),
            effort: tick.effort,
        }
    }

    /// Converts it back to a tick of `run`. `None` if it does not belong to one of `threads`.
    pub fn unpack(self, run: &Run, threads: &Range<usize>) -> Option<Tick> {
        let commands = run.workload.commands.len();
        if !threads.contains(&self.thread) || self.ranges.len() != run.ranges.len() {
            return None;
        }
        let mut tick = Tick::new(self.thread, self.span_ns.0, commands, 0);
        let mut indexes = Vec::new();
        for (address, counts) in &self.nodes {
            let index = run.topology.index_of(*address);
            if let Some(index) = index.filter(|_| *counts != Counts::default()) {
                *tick.counts(index) += counts;
            }
            indexes.push(index);
        }
        for cell in self.cells {
            let Some(node) = *indexes.get(cell.node)? else { continue };
            if usize::from(cell.command) >= commands || cell.response.is_some() != run.load.rate.is_some() {
                return None;
            }
            let response = cell.response.map(|bytes| decode(&bytes).ok_or(())).transpose().ok()?;
            let unpacked = Cell {
                service: decode(&cell.service)?,
                response,
                misses: cell.misses,
                after_end: cell.after_end,
            };
            tick.cell(node, cell.command, run.load.rate.is_some()).add(&unpacked);
        }
        tick.span_ns = self.span_ns;
        tick.sent_until_ns = self.sent_until_ns;
        tick.errors = self.errors;
        tick.ranges = self.ranges;
        tick.lag = decode(&self.lag)?;
        tick.effort = self.effort;
        Some(tick)
    }
}
