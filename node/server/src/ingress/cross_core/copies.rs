//! The keys that an interrupted MIGRATE has left on two cores. The ingress lists and counts each of them once.

use std::collections::BTreeSet;

use base::probe::{self, Mark};
use base::{Slot, key_slot};
use cluster::Cluster;
use resp::{ParsedReply, Reply};
use store::DbIndex;

use crate::core::Core;
use crate::ingress::cross_core::keys::{Outcome, Request};
use crate::mesh::sized_message::Parcel;

/// Corrects the merged reply of `cores` to DBSIZE or KEYS.
pub(super) fn without_copies(
    core: &mut Core,
    request: Request<'_>,
    cores: &[u16],
    whole: Outcome,
) -> Outcome {
    let copies = count_copies(core, request.context.db, cores, |cluster| cluster.unsettled_moves().collect());
    if copies == 0 {
        return whole;
    }
    probe::mark(Mark::IngressLeavesOutCopies);
    let Some(merged) = ParsedReply::of(whole.resp()).filter(|merged| merged.error().is_none()) else {
        return whole;
    };
    let mut reply = Reply::new(request.proto);
    match merged.integer() {
        Some(size) => reply.integer(size - copies as i64),
        None => {
            let keys: BTreeSet<&[u8]> = merged.elements().filter_map(ParsedReply::string).collect();
            reply.array(keys.len());
            keys.into_iter().for_each(|key| reply.bulk(key));
        }
    }
    reply.into()
}

/// Whether any key is on two cores. One RDB file for the whole process could not be loaded then.
pub fn has_copies(core: &mut Core) -> bool {
    let cores = core.all_cores();
    let databases = core.visit_cores(&cores, |core| core.data.keys().span()).into_iter().max().unwrap_or(0);
    let migrating = |cluster: &Cluster| cluster.open_slots().filter(|slot| cluster.serves(*slot)).collect();
    (0..databases).any(|db| count_copies(core, db as DbIndex, &cores, migrating) > 0)
}

/// How many keys `cores` have that the owner of their slot has too. `slots` are those of each owner to look at.
fn count_copies(core: &mut Core, db: DbIndex, cores: &[u16], slots: fn(&Cluster) -> Vec<Slot>) -> usize {
    let unmoved = core.visit_cores(cores, |core| {
        Parcel::new(|| {
            let (cluster, mut names) = (&core.cluster, Vec::new());
            for slot in slots(cluster) {
                let entries = core.data.keys().of(db).into_iter().flat_map(|keys| keys.slot(slot).iter());
                names.extend(entries.map(|entry| entry.key().to_vec()));
            }
            names
        })
    });
    let unmoved: Vec<Vec<u8>> = unmoved.into_iter().flat_map(Parcel::open).collect();
    if unmoved.is_empty() {
        return 0;
    }
    let found = core.visit_cores(cores, |core| {
        unmoved.iter().filter(|key| core.data.keys().get_in(db, key_slot(key), key).is_some()).count()
    });
    found.into_iter().sum::<usize>() - unmoved.len()
}
