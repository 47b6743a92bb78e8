//! Estimates how much memory the keys of each slot take.

use base::{SLOT_COUNT, Slot};
use client::{Admin, Value, encode_command};

use super::Share;
use crate::Result;
use crate::survey::{Node, Session, Survey, in_parallel};

/// The keys of a slot that are measured.
const SAMPLES: &str = "4";

/// The commands in a pipeline.
const BATCH: usize = 256;

/// Bytes by slot.
pub struct Sizes(Vec<u64>);

impl Sizes {
    /// One hash tag may have most of the data, so keys are sampled if a limit is near enough for that to matter.
    pub fn estimate(session: &Session, survey: &Survey) -> Sizes {
        let owners = Vec::from_iter(survey.owners());
        let total: u64 = owners.iter().map(|node| node.info.data_memory()).sum();
        let is_tight = survey.nodes.iter().any(|node| node.info.memory_limit() / 4 < total);
        let samples = in_parallel(&owners, |node| {
            (is_tight && node.info.keys() > 0).then(|| sample(session, node).ok())?
        });
        let mut sizes = vec![0; SLOT_COUNT];
        for (node, samples) in owners.iter().zip(samples) {
            let (slots, bytes) = (&node.line.slots, node.info.data_memory());
            let samples = samples.unwrap_or_else(|| vec![0; slots.len()]);
            let found: u64 = samples.iter().sum();
            // What the samples miss, such as other databases, is spread evenly.
            let rest = bytes.saturating_sub(found) / slots.len() as u64;
            let scale = (bytes as f64 / found.max(1) as f64).min(1.0);
            slots
                .iter()
                .zip(samples)
                .for_each(|(slot, size)| sizes[slot.index()] = rest + (size as f64 * scale) as u64);
        }
        Sizes(sizes)
    }

    pub fn of(&self, share: &Share) -> u64 {
        share.copies.iter().flat_map(|slots| slots.iter()).map(|slot| self.0[slot.index()]).sum()
    }
}

/// The bytes in database 0 for each slot of `node`.
fn sample(session: &Session, node: &Node) -> Result<Vec<u64>> {
    let admin = &mut session.connect(&node.line.address, session.patience)?;
    let slots = || node.line.slots.iter().map(|slot: Slot| slot.to_string());
    let counts = pipeline(admin, slots().map(|slot| encode_command(&["CLUSTER", "COUNTKEYSINSLOT", &slot])))?;
    let keys =
        pipeline(admin, slots().map(|slot| encode_command(&["CLUSTER", "GETKEYSINSLOT", &slot, SAMPLES])))?;
    let measure = |key: &Value| {
        let key = if let Value::Bulk(key) = key { &key[..] } else { &[] };
        encode_command(&[b"MEMORY", &b"USAGE"[..], key])
    };
    let mut sizes = pipeline(admin, keys.iter().flat_map(Value::items).map(measure))?.into_iter();
    let number = |value: &Value| if let Value::Integer(number) = value { *number as u64 } else { 0 };
    let size = |(count, keys): (&Value, &Value)| {
        let sum: u64 = sizes.by_ref().take(keys.items().len()).map(|size| number(&size)).sum();
        sum * number(count) / keys.items().len().max(1) as u64
    };
    Ok(counts.iter().zip(&keys).map(size).collect())
}

fn pipeline(admin: &mut Admin, commands: impl Iterator<Item = Vec<u8>>) -> Result<Vec<Value>> {
    let mut replies = Vec::new();
    for batch in Vec::from_iter(commands).chunks(BATCH) {
        admin.send(&batch.concat())?;
        batch.iter().try_for_each(|_| admin.receive().map(|reply| replies.push(reply)))?;
    }
    Ok(replies)
}
