//! The former methods of the core, until their callers use the new functions.

use crate::client::connection::Client;
use crate::core::Core;
use crate::mesh::frame::InvalidationKind;
use crate::process::session::SessionId;
use crate::tracking::broadcast::Broadcast;
use crate::tracking::{self, HasInvalidator};
use bytes::Bytes;
use commands::Args;
use commands::table::CommandRef;

#[allow(dead_code)]
impl Core {
    #[deprecated = "keys: tracking::stop_tracking(host, client) with host: Track"]
    #[inline(always)]
    pub fn stop_tracking(&mut self, client: &mut Client) {
        tracking::stop_tracking(self, client)
    }

    #[deprecated = "keys: tracking.end_caching(client, command)"]
    #[inline(always)]
    pub fn end_caching(&mut self, client: &Client, command: Option<CommandRef>) {
        self.tracking.end_caching(client, command)
    }

    #[deprecated = "keys: host.invalidator().remember_read(command, args, session)"]
    #[inline(always)]
    pub fn remember_read(&mut self, command: CommandRef, args: &Args<'_>, session: SessionId) {
        self.invalidator().remember_read(command, args, session)
    }

    #[deprecated = "keys: host.invalidator().limit_tracking()"]
    #[inline(always)]
    pub fn limit_tracking(&mut self) {
        self.invalidator().limit_tracking()
    }

    #[deprecated = "keys: host.invalidator().broadcast()"]
    #[inline(always)]
    pub fn broadcast(&mut self) {
        self.invalidator().broadcast()
    }

    #[deprecated = "keys: host.invalidator().break_redirect(session, target)"]
    #[inline(always)]
    pub fn break_redirect(&mut self, session: SessionId, target: SessionId) {
        self.invalidator().break_redirect(session, target)
    }

    #[deprecated = "keys: host.invalidator().hold_invalidations(session)"]
    #[inline(always)]
    pub fn hold_invalidations(&mut self, session: SessionId) {
        self.invalidator().hold_invalidations(session)
    }

    #[deprecated = "keys: host.invalidator().release_invalidations()"]
    #[inline(always)]
    pub fn release_invalidations(&mut self) {
        self.invalidator().release_invalidations()
    }

    #[deprecated = "keys: host.invalidator().on_invalidation(session, kind, keys)"]
    #[inline(always)]
    pub fn on_invalidation(&mut self, session: SessionId, kind: InvalidationKind, keys: &[Bytes]) {
        self.invalidator().on_invalidation(session, kind, keys)
    }

    #[deprecated = "keys: host.invalidator().on_redirected(session, target, keys)"]
    #[inline(always)]
    pub fn on_redirected(&mut self, session: SessionId, target: SessionId, keys: Option<&[Bytes]>) {
        self.invalidator().on_redirected(session, target, keys)
    }

    #[deprecated = "keys: host.invalidator().on_all_invalid(in_transaction)"]
    #[inline(always)]
    pub fn on_all_invalid(&mut self, in_transaction: bool) {
        self.invalidator().on_all_invalid(in_transaction)
    }

    #[deprecated = "keys: tracking::add_remote_broadcast(host, broadcast) with host: Track"]
    #[inline(always)]
    pub fn add_remote_broadcast(&mut self, broadcast: &Broadcast) {
        tracking::add_remote_broadcast(self, broadcast)
    }

    #[deprecated = "keys: tracking::end_remote_broadcast(host, session) with host: Track"]
    #[inline(always)]
    pub fn end_broadcast_to_sibling(&mut self, session: SessionId) {
        tracking::end_remote_broadcast(self, session)
    }
}
