//! The former methods of the core, until their callers use the new functions.

use crate::blocking::{self, Blocked, HasWaiters, Unblock, WaitResult};
use crate::client::connection::Client;
use crate::client::exec_context::ExecContext;
use crate::coordinator::Coordinate;
use crate::core::Core;
use crate::process::session::SessionId;
use cluster::NodeIndex;
use commands::Error;
use resp::Reply;

#[allow(dead_code)]
impl Core {
    #[deprecated = "keys: Execute::serve_blocked; lead: give that the body of this shim (blocking/shims.rs)"]
    #[inline(always)]
    pub fn serve_blocked(&mut self) {
        if self.blocked.has_due() {
            Coordinate::serve_waiters(self)
        }
    }

    #[deprecated = "keys: blocking::serve_local_waiters(host) with host: ServeBlocked"]
    #[inline(always)]
    pub fn serve_waits_in_one_slot(&mut self) -> bool {
        blocking::serve_local_waiters(self)
    }

    #[deprecated = "keys: host.waiters().remove_blocked(session)"]
    #[inline(always)]
    pub fn remove_blocked(&mut self, session: SessionId) -> Option<Blocked> {
        self.waiters().remove_blocked(session)
    }

    #[deprecated = "keys: blocking::rerun_blocked(host, session) with host: ServeBlocked"]
    #[inline(always)]
    pub fn rerun_blocked(&mut self, session: SessionId) {
        blocking::rerun_blocked(self, session)
    }

    #[deprecated = "keys: blocking::abandon_wait(host, index) with host: Unblock"]
    #[inline(always)]
    pub fn abandon_wait(&mut self, index: u32) {
        blocking::abandon_wait(self, index)
    }

    #[deprecated = "keys: replication.waits().holds(session) || blocked.can_unblock(session)"]
    #[inline(always)]
    pub fn can_unblock(&self, session: SessionId) -> bool {
        self.replication.waits().holds(session) || self.blocked.can_unblock(session)
    }

    #[deprecated = "keys: blocking::unblock(host, session, with_error) with host: Unblock"]
    #[inline(always)]
    pub fn unblock(&mut self, session: SessionId, with_error: bool) {
        blocking::unblock(self, session, with_error)
    }

    #[deprecated = "keys: blocking::end_hopeless_waits(host) replaces end_hopeless_waits and retry_spread"]
    #[inline(always)]
    pub fn cancel_blocked(&mut self, session: SessionId, error: Option<&Error>) {
        blocking::unblock::cancel_blocked(self, session, error)
    }

    #[deprecated = "keys: blocking::end_hopeless_waits(host) replaces end_hopeless_waits and retry_spread"]
    #[inline(always)]
    pub fn pass_wait(&mut self, session: SessionId, node: NodeIndex) -> bool {
        blocking::moving::pass_wait(self, session, node)
    }

    #[deprecated = "keys: blocking::finish_blocked(host, session, reply, end) with host: Unblock"]
    #[inline(always)]
    pub fn finish_blocked(&mut self, session: SessionId, reply: &Reply, end: WaitResult) {
        blocking::finish_blocked(self, session, reply, end)
    }

    #[deprecated = "keys: host.send_blocked_reply(context, reply, counts) of blocking::Unblock"]
    #[inline(always)]
    pub fn reply_to_blocked(&mut self, context: ExecContext, reply: &Reply, counts: bool) {
        Unblock::send_blocked_reply(self, context, reply, counts)
    }

    #[deprecated = "keys: blocking::time_out_blocked(host) with host: ServeBlocked"]
    #[inline(always)]
    pub fn time_out_blocked(&mut self) {
        blocking::time_out_blocked(self)
    }

    #[deprecated = "keys: blocking::take_ingress_wait(host, session) with host: Unblock"]
    #[inline(always)]
    pub fn take_ingress_wait(&mut self, session: SessionId) -> Option<Blocked> {
        blocking::take_ingress_wait(self, session)
    }

    #[deprecated = "keys: blocking::adopt_wait(host, wait) with host: ServeBlocked"]
    #[inline(always)]
    pub fn adopt_wait(&mut self, wait: Blocked) {
        blocking::adopt_wait(self, wait)
    }

    #[deprecated = "keys: blocking::confirm_wait(host, session) with host: Unblock"]
    #[inline(always)]
    pub fn confirm_wait(&mut self, session: SessionId) {
        blocking::confirm_wait(self, session)
    }

    #[deprecated = "keys: blocking::end_unwanted_wait(host, session, core) with host: Unblock"]
    #[inline(always)]
    pub fn end_unwanted_wait(&mut self, session: SessionId, core: u16) {
        blocking::end_unwanted_wait(self, session, core)
    }

    #[deprecated = "keys: blocking::offload_restore(host, session) with host: ServeBlocked; in exec/data.rs blocking::block_client(host, Blocked::new(..), spent_ns) does all of blocking a client"]
    #[inline(always)]
    pub fn offload_restore(&self, session: SessionId) {
        blocking::offload_restore(self, session)
    }

    #[deprecated = "keys: blocked.has_read_enough(data, client)"]
    #[inline(always)]
    pub fn has_read_enough(&self, client: &Client) -> bool {
        self.blocked.has_read_enough(&self.data, client)
    }
}
