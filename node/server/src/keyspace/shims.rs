//! The former methods of the core, until their callers use the new functions.

use crate::client::exec_context::ExecContext;
use crate::cluster_node::route::{Route, RouteFlags};
use crate::core::Core;
use crate::keyspace::{self, HasKeyReader, HasKeyWriter};
use crate::process::session::SessionId;
use base::Slot;
use cluster::SlotSet;
use commands::table::CommandRef;
use commands::{Args, CommandResult, DatabaseChange, ExpiredKeys};
use store::{DbIndex, SlotTable};

#[allow(dead_code)]
impl Core {
    #[deprecated = "keys: keyspace::in_database(host, db, work) with host: HasData"]
    #[inline(always)]
    pub fn in_database<R>(&mut self, db: DbIndex, work: impl FnOnce(&mut Core) -> R) -> R {
        keyspace::in_database(self, db, work)
    }

    #[deprecated = "keys: keyspace::with_expired_keys(host, mode, work) with host: HasData"]
    #[inline(always)]
    pub fn with_expired_keys<R>(&mut self, mode: ExpiredKeys, work: impl FnOnce(&mut Core) -> R) -> R {
        keyspace::with_expired_keys(self, mode, work)
    }

    #[deprecated = "keys: keyspace::key_exists(host, key) with host: ChangeKeys"]
    #[inline(always)]
    pub fn key_exists(&mut self, key: &[u8]) -> bool {
        keyspace::key_exists(self, key)
    }

    #[deprecated = "keys: host.key_reader().check_other_database(command, args, context)"]
    #[inline(always)]
    pub fn check_other_database(
        &self,
        command: CommandRef,
        args: &Args<'_>,
        context: ExecContext,
    ) -> CommandResult {
        self.key_reader().check_other_database(command, args, context)
    }

    #[deprecated = "keys: keyspace::prepare_other_database(host, command, args, context)"]
    #[inline(always)]
    pub fn prepare_other_database(&mut self, command: CommandRef, args: &Args<'_>, context: ExecContext) {
        keyspace::prepare_other_database(self, command, args, context)
    }

    #[deprecated = "keys: keyspace::change_databases(host, change), and THEN schedule the save after FLUSHALL yourself, as this shim does"]
    #[inline(always)]
    pub fn change_databases(&mut self, change: DatabaseChange) {
        keyspace::change_databases(self, change);
        // The RDB file must not restore the flushed keys.
        if change == DatabaseChange::FlushAll && !self.env.config().persistence.save.is_empty() {
            self.saves.schedule();
        }
    }

    #[deprecated = "keys: keyspace::flush_all(host) with host: ChangeKeys"]
    #[inline(always)]
    pub fn flush_all(&mut self) {
        keyspace::flush_all(self)
    }

    #[deprecated = "keys: data.free_flushed()"]
    #[inline(always)]
    pub fn free_flushed(&mut self) {
        self.data.free_flushed()
    }

    #[deprecated = "keys: host.key_writer().break_watches(changes)"]
    #[inline(always)]
    pub fn break_watches(&mut self, changes: impl Fn(DbIndex) -> bool) {
        self.key_writer().break_watches(changes)
    }

    #[deprecated = "keys: host.key_reader().check_loaded_databases()"]
    #[inline(always)]
    pub fn check_loaded_databases(&self) -> Result<(), String> {
        self.key_reader().check_loaded_databases()
    }

    #[deprecated = "keys: data.is_replaying()"]
    #[inline(always)]
    pub fn is_replaying(&self) -> bool {
        self.data.is_replaying()
    }

    #[deprecated = "keys: keyspace::remove_slots(host, slots) with host: ChangeKeys"]
    #[inline(always)]
    pub fn remove_slots(&mut self, slots: &SlotSet) -> Vec<(DbIndex, Slot, SlotTable)> {
        keyspace::remove_slots(self, slots)
    }

    #[deprecated = "keys: keyspace::delete_slots(host, slots) with host: ChangeKeys"]
    #[inline(always)]
    pub fn delete_slots(&mut self, slots: &SlotSet) {
        keyspace::delete_slots(self, slots)
    }

    #[deprecated = "keys: copy the body of this shim (keyspace/shims.rs) into the cron"]
    #[inline(always)]
    pub fn delete_unowned_keys(&mut self) {
        let Some(since) = self.node.promoted_at() else { return };
        let importing = self.migration.importing_slots().collect();
        if keyspace::delete_unowned_keys(self, since, &importing) {
            self.node.forget_promotion();
        }
    }

    #[deprecated = "keys: host.key_reader().route(..), or KeyReader::new(env, cluster, data).route(..)"]
    #[inline(always)]
    pub fn route(
        &self,
        command: CommandRef,
        args: &Args<'_>,
        db: DbIndex,
        slot: Slot,
        route_flags: RouteFlags,
    ) -> Route {
        self.key_reader().route(command, args, db, slot, route_flags)
    }

    #[deprecated = "keys: keyspace::watch_key(host, ..) with host: KeyEvents"]
    #[inline(always)]
    pub fn watch_key(&mut self, session: SessionId, db: DbIndex, slot: Slot, key: &[u8]) {
        keyspace::watch_key(self, session, db, slot, key)
    }

    #[deprecated = "keys: keyspace::end_watches(host, session) with host: KeyEvents"]
    #[inline(always)]
    pub fn end_watches(&mut self, session: SessionId) -> bool {
        keyspace::end_watches(self, session)
    }

    #[deprecated = "keys: the method of the same name of keyspace::KeyEvents (on a concrete Core write KeyEvents::notify_key_events(self, ..) until this shim is gone)"]
    #[inline(always)]
    pub fn notify_key_events(&mut self, actor: Option<SessionId>) {
        keyspace::KeyEvents::notify_key_events(self, actor)
    }

    #[deprecated = "keys: the method of the same name of keyspace::KeyEvents (on a concrete Core write KeyEvents::update_event_recording(self, ..) until this shim is gone)"]
    #[inline(always)]
    pub fn update_event_recording(&mut self) {
        keyspace::KeyEvents::update_event_recording(self)
    }
}
