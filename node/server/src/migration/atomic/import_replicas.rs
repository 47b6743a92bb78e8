//! Brings imported keys to the replicas of the target before their slots are claimed.
//!
//! The source deletes its keys when it hears of the claim, and the target may fail right after that. So the target
//! answers the source only when its replicas have caught up: once before the source pauses, which keeps the pause short,
//! and once before it asks for the slots. After the grant it offers them the slots, which they take if they are promoted,
//! and waits for them again. An earlier offer would outlive a source that resumes its writes without a grant.
//!
//! Redis and Valkey resume their writes after a timeout, so nothing may delay the claim. Their slots are offered before the
//! target asks for them.

use std::time::{Duration, Instant};

use base::probe::{self, Mark};
use cluster::MoveNote;

use crate::core::Core;
use crate::migration::atomic::REPLICAS_LAG;
use crate::migration::atomic::abort::fail_import_because;
use crate::migration::atomic::import::claim_import;
use crate::migration::atomic::import_file::{begin_storing_import, tell_source};
use crate::migration::replicas::replicas_reach;
use crate::process::session::SessionId;
use crate::scripts::spawn_between_scripts;

/// Has `response` sent to `sender` when the replicas and the files have the keys that it has sent. False if there are no
/// replicas to wait for.
pub fn begin_replicating_import(core: &mut Core, sender: SessionId, response: &'static str) -> bool {
    let Core { cluster, migration, replication, .. } = core;
    let import = migration.imports.of(sender).filter(|_| response != "ACK" && cluster.has_replicas());
    let Some(import) = import else { return false };
    let offset = match import.progress.is_complete() && !import.is_from_ringmaster(cluster) {
        true => replication.send_move_note(cluster, MoveNote::Offered(import.source), &import.slots),
        false => replication.ask_for_offset(),
    };
    let deadline =
        Instant::now() + Duration::from_secs(u64::from(core.env.config().replication.repl_timeout));
    spawn_between_scripts(core, move |core| async move {
        let is_awaited =
            |core: &Core| core.migration.imports.of(sender).is_some() && Instant::now() < deadline;
        let is_replicated = replicas_reach(&core, offset, is_awaited).await;
        let core = &mut *core.borrow_mut();
        let now_ms = core.env.bus_now();
        let Some(import) = core.migration.imports.of_mut(sender).filter(|_| is_replicated) else {
            return fail_import_because(core, sender, REPLICAS_LAG);
        };
        import.progress.begin_wait(now_ms);
        if !begin_storing_import(core, sender, response) {
            tell_source(core, sender, response);
        }
    });
    true
}

/// Offers the replicas the slots that `sender` has granted, and claims them when the replicas know. False if there are no
/// replicas, or they know already.
pub fn begin_offering_import(core: &mut Core, sender: SessionId, source_epoch: Option<u64>) -> bool {
    let Core { cluster, migration, replication, .. } = core;
    let import = migration.imports.of(sender).filter(|import| import.is_from_ringmaster(cluster));
    let Some(import) = import.filter(|_| cluster.has_replicas()) else { return false };
    probe::mark(Mark::OfferFollowsGrant);
    let offset = replication.send_move_note(cluster, MoveNote::Offered(import.source), &import.slots);
    spawn_between_scripts(core, move |core| async move {
        let is_awaited = |core: &Core| {
            core.migration.imports.of(sender).is_some_and(|import| !import.progress.is_late(&core.env))
        };
        let is_known = replicas_reach(&core, offset, is_awaited).await;
        let core = &mut *core.borrow_mut();
        if !is_known {
            fail_import_because(core, sender, REPLICAS_LAG);
        } else if claim_import(core, sender, source_epoch)
            && let Some(source) = core.clients.of_mut(sender)
        {
            source.end_import();
        }
    });
    true
}
