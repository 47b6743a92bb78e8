//! The end of verify mode: reads back every key that the [ledgers](crate::ledger) say was written.

use std::net::SocketAddr;

use crate::encode::encode_command;
use crate::ledger::{Entry, Findings, Ledger, judge};
use crate::target::Target;
use crate::topology::{Map, NO_OWNER, fetch};
use crate::workload::Workload;
use client::Value;

/// Number of keys read back at a time.
const READ_BATCH: usize = 500;
/// How often an unreadable key is tried again with a new slot map.
const READ_TRIES: u32 = 20;

/// Reads back every written key and adds up the findings.
pub fn read_back(target: &Target, workload: &Workload, ledgers: &[Ledger]) -> Findings {
    let mut findings = Findings { replicas_read: workload.replica_share > 0.0, ..Findings::default() };
    let mut open = Vec::new();
    for ledger in ledgers {
        let f = ledger.findings();
        findings.acknowledged += f.acknowledged;
        findings.waited += f.waited;
        findings.unknown += f.unknown;
        findings.reads += f.reads;
        findings.stale += f.stale;
        findings.corrupt += f.corrupt;
        open.extend(ledger.written());
    }
    let mut map = target.map.clone();
    for attempt in 0..READ_TRIES {
        if attempt > 0 {
            std::thread::sleep(std::time::Duration::from_millis(250));
        }
        refresh(target, &mut map);
        open = read_round(target, workload, &map, open, &mut findings);
        if open.is_empty() {
            break;
        }
    }
    findings.unreadable = open.len() as u64;
    findings
}

fn refresh(target: &Target, map: &mut Map) {
    if map.cluster {
        let nodes = map.nodes.clone();
        let mut answered = |node| target.admin(node).and_then(|mut admin| fetch(map, &mut admin)).is_ok();
        nodes.into_iter().any(&mut answered);
    }
}

/// Reads the keys `open` from their owners. Returns those that could not be read.
fn read_round(
    target: &Target,
    workload: &Workload,
    map: &Map,
    open: Vec<(u64, Entry)>,
    findings: &mut Findings,
) -> Vec<(u64, Entry)> {
    let mut by_node: Vec<Vec<(u64, Entry)>> = vec![Vec::new(); map.nodes.len()];
    let mut left = Vec::new();
    let mut name = Vec::new();
    for (key, entry) in open {
        name.clear();
        workload.keys.name(key, &mut name);
        match map.owners[base::key_slot(&name).index()] {
            NO_OWNER => left.push((key, entry)),
            owner => by_node[usize::from(owner)].push((key, entry)),
        }
    }
    for (node, keys) in by_node.into_iter().enumerate() {
        for batch in keys.chunks(READ_BATCH) {
            let values = read_batch(target, workload, map.nodes[node], batch).unwrap_or_default();
            for (position, &(key, entry)) in batch.iter().enumerate() {
                match values.get(position) {
                    None | Some(Value::Error(_)) => left.push((key, entry)),
                    Some(value) => judge(key, entry, value, findings),
                }
            }
        }
    }
    left
}

fn read_batch(
    target: &Target,
    workload: &Workload,
    node: SocketAddr,
    batch: &[(u64, Entry)],
) -> Result<Vec<Value>, String> {
    let mut admin = target.admin(node)?;
    let mut request = Vec::new();
    for (key, _) in batch {
        let mut name = Vec::new();
        workload.keys.name(*key, &mut name);
        request.extend(encode_command(&[&b"GET"[..], &name]));
    }
    admin.send(&request)?;
    batch.iter().map(|_| admin.receive()).collect()
}
