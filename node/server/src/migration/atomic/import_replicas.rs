//! Brings imported keys to the replicas of the target before their slots are claimed.
//!
//! The source deletes its keys when it hears of the claim, and the target may fail right after that. So the target
//! answers the source only when its replicas have caught up: once before the source pauses, which keeps the pause short,
//! and once before it asks for the slots. By then they also know of the slots, and take them if they are promoted.

use std::time::{Duration, Instant};

use crate::core::Core;
use crate::migration::atomic::REPLICAS_LAG;
use crate::migration::atomic::abort::fail_import_because;
use crate::migration::atomic::import::ask_replicas;
use crate::migration::atomic::import_file::{begin_storing_import, tell_source};
use crate::migration::replicas::replicas_reach;
use crate::process::session::SessionId;
use crate::scripts::spawn_between_scripts;

/// Has `response` sent to `sender` when the replicas and the files have the keys that it has sent. False if there are no
/// replicas to wait for.
pub fn begin_replicating_import(core: &mut Core, sender: SessionId, response: &'static str) -> bool {
    if response == "ACK" {
        return false;
    }
    let Some(offset) = ask_replicas(core, sender) else { return false };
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
