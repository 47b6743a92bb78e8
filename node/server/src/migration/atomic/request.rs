//! A migration that the target begins (CLUSTER MIGRATION IMPORT): it sends CLUSTER MIGRATESLOTS to the source,
//! unless that is a Redis node.

use std::cell::RefCell;
use std::time::{Duration, Instant};

use base::NodeId;
use cluster::SlotSet;
use runtime::executor;

use crate::core::Core;
use crate::migration::atomic::exports::{MigrationError, final_state};
use crate::migration::atomic::from_redis::import_from_redis;
use crate::migration::atomic::link::{log_in_to, range_words};
use crate::migration::log::{Direction, MigrationJob, REQUESTED, random_name};

/// Time between two checks of whether the source has begun.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Asks `source` for `slots`. Returns the name of the migration on this node.
pub fn request_import(core: &mut Core, slots: SlotSet, source: NodeId) -> NodeId {
    let Core { env, random, cluster, migration, .. } = core;
    let name = random_name(random);
    let job = MigrationJob::new(name, Direction::Import, &slots, source, cluster.my_id());
    migration.log.begin(env, job, REQUESTED);
    core.spawn(move |core| async move {
        let (state, why) = final_state(request(&core, &slots, source, name).await);
        let core = &mut *core.borrow_mut();
        let Core { env, migration, .. } = core;
        if migration.log.requested(source, &slots) == Some(name) {
            migration.log.end(env, name, state, &why);
        }
    });
    name
}

/// Ends when the import has begun, or when the slots are here: a sibling hands them over without an import.
async fn request(
    core: &RefCell<Core>,
    slots: &SlotSet,
    source: NodeId,
    name: NodeId,
) -> Result<(), MigrationError> {
    if core.borrow().cluster.find_node(source).is_some_and(|node| node.secret.is_some()) {
        return import_from_redis(core, slots, source, name).await;
    }
    let command = format!(
        "CLUSTER MIGRATESLOTS SLOTSRANGE {} NODE {}",
        range_words(slots),
        core.borrow().cluster.my_id()
    );
    log_in_to(core, source).await?.expect(&command, "+OK").await?;
    let (start, limit_s) = (Instant::now(), core.borrow().env.config().replication.repl_timeout);
    let waits = |core: &Core| {
        core.migration.log.requested(source, slots) == Some(name)
            && !slots.iter().all(|slot| core.cluster.serves(slot))
    };
    while waits(&core.borrow()) {
        if start.elapsed().as_secs() >= u64::from(limit_s) {
            return Err(MigrationError::Failed("The source has not begun; see its log".to_owned()));
        }
        executor::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
