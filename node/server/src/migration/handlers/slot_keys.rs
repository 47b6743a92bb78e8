//! Commands on all keys of slots: CLUSTERSCAN, CLUSTER FLUSHSLOT and TRIMSLOTS.

use cluster::{Cluster, Owner, SlotSet};
use commands::{ClusterScan, CommandResult, Error, error};

use crate::client::call::Call;
use crate::cluster_node::handlers::slot_argument;
use crate::core::Core;
use crate::{route, writes};

/// CLUSTERSCAN cursor [MATCH pattern] [COUNT count] [TYPE type] [SLOT slot]
pub fn clusterscan(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let scan = ClusterScan::parse(call.args)?;
    let readonly = call.client.is_readonly();
    let serves =
        |cluster: &Cluster, slot| cluster.serves(slot) || readonly && cluster.is_mine_or_my_masters(slot);
    let cluster = &core.cluster;
    if scan.slot.is_some() && !cluster.is_ok() && !cluster.config().allow_reads_when_down {
        return Err(route::DOWN);
    }
    if let Some(slot) = scan.slot.filter(|slot| !serves(cluster, *slot)) {
        let Owner::Node(node) = cluster.owner(slot) else { return Err(route::NOT_SERVED) };
        return Err(route::moved(cluster, slot, node, call.client.transport()));
    }
    writes::in_database(core, call.client.db(), |core| {
        scan.run(
            core.data.keys(),
            |slot| serves(&core.cluster, slot),
            core.env.now_ms(),
            call.client.reply_mut(),
        )
    });
    Ok(())
}

/// CLUSTER FLUSHSLOT slot [ASYNC | SYNC]. Memory is freed in the background either way.
pub fn flushslot(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let (args, slot) = (call.args, slot_argument(call, 2)?);
    if args.len() > 4 || args.len() == 4 && !args.is(3, "async") && !args.is(3, "sync") {
        return Err(error::SYNTAX);
    }
    delete(core, call, &[slot].into_iter().collect())
}

/// TRIMSLOTS RANGES count first last [first last ...]: Redis 8.4 sends it to its replicas after slots have left.
pub fn trimslots(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    if !call.args.is(1, "ranges") {
        return Err(Error::new("ERR missing ranges argument"));
    }
    if call.args.integer(2)?.checked_mul(2) != Some(call.args.len() as i64 - 3) {
        return Err(Error::new("ERR invalid number of ranges"));
    }
    let slots = ranges(call, 3)?;
    let is_repeated = call.client.is_master() || core.loading.is_loading();
    match slots.iter().find(|slot| !is_repeated && core.cluster.serves(*slot)) {
        Some(slot) => Err(Error::text(format!("ERR the slot {slot} is served by this node"))),
        None => delete(core, call, &slots),
    }
}

/// Parses the pairs of first and last slots from argument `from` on. Their number must be even.
pub fn ranges(call: &Call<'_>, from: usize) -> Result<SlotSet, Error> {
    let mut slots = SlotSet::default();
    for at in (from..call.args.len()).step_by(2) {
        let (first, last) = (slot_argument(call, at)?, slot_argument(call, at + 1)?);
        if first > last {
            return Err(Error::text(format!(
                "ERR start slot number {first} is greater than end slot number {last}"
            )));
        }
        slots.extend(first, last);
    }
    Ok(slots)
}

fn delete(core: &mut Core, call: &mut Call<'_>, slots: &SlotSet) -> CommandResult {
    let migration = &core.migration;
    // The other node would keep the keys that it has got, or lack those that it has sent.
    let moves = |slot: &_| {
        migration.is_importing(*slot)
            || migration.is_exporting(*slot)
            || migration.holds_writes_in(*slot)
            || !core.data.is_replaying() && core.cluster.is_move_interrupted(*slot)
    };
    if let Some(slot) = slots.iter().find(moves) {
        return Err(route::slot_migrating(slot));
    }
    core.begin_batch();
    writes::delete_slots(core, slots);
    core.end_batch();
    core.blocked.all_written();
    call.client.reply_mut().ok();
    Ok(())
}
