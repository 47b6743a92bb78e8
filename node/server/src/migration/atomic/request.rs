//! A migration that the target begins (CLUSTER MIGRATION IMPORT): it sends CLUSTER MIGRATESLOTS to the source.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::{Duration, Instant};

use base::{NodeId, Slot};
use cluster::SlotSet;
use runtime::executor;

use crate::core::Core;
use crate::migration::atomic::export::connect_to;
use crate::migration::atomic::exports::MigrationError;
use crate::migration::log::{Direction, MigrationJob, REQUESTED};

/// Time between two looks at whether the source has begun.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

impl Core {
    /// Asks `source` for `slots`. Returns the name of the migration on this node.
    pub fn request_import(&mut self, slots: SlotSet, source: NodeId) -> NodeId {
        let (name, me) = (self.random_name(), self.cluster.my_id());
        let numbers: Vec<Slot> = slots.iter().collect();
        let job = MigrationJob::new(name, Direction::Import, &numbers, source, me, self.env.now_ms() / 1000);
        self.migration.log.begin(job, REQUESTED, self.env.config().cluster.slot_migration_log_max_len);
        self.spawn(move |core| async move {
            let (state, why) = match request(&core, &slots, source, name).await {
                Ok(()) => ("success", String::new()),
                Err(MigrationError::Failed(why)) => ("failed", why),
                Err(MigrationError::Cancelled) => ("cancelled", String::new()),
            };
            let core = &mut *core.borrow_mut();
            if core.migration.log.requested(source, &slots) == Some(name) {
                core.migration.log.end(name, state, &why, core.env.now_ms() / 1000);
            }
        });
        name
    }

    /// Cancels an export or an import. Returns false if its keys are not on their way.
    #[deprecated = "migration: use migration::cancel_migration(host: impl AbortHost, ..)"]
    pub fn cancel_migration(&mut self, name: NodeId) -> bool {
        let Some(import) = self.migration.imports.take(|import| import.name == name) else {
            return self.migration.exports.cancel(name);
        };
        self.drop_import(&import, "Cancelled");
        self.migration.log.end(name, "cancelled", "", self.env.now_ms() / 1000);
        true
    }
}

/// Ends when the import has begun, or when the slots are here: a sibling hands them over without an import.
async fn request(
    core: &Rc<RefCell<Core>>,
    slots: &SlotSet,
    source: NodeId,
    name: NodeId,
) -> Result<(), MigrationError> {
    let ranges: String = slots.ranges().iter().map(|(first, last)| format!(" {first} {last}")).collect();
    let command = format!("CLUSTER MIGRATESLOTS SLOTSRANGE{ranges} NODE {}", core.borrow().cluster.my_id());
    let mut link = connect_to(core, source).await?;
    link.send(&command.split(' ').map(str::as_bytes).collect::<Vec<_>>()).await?;
    link.expect_ok().await?;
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
