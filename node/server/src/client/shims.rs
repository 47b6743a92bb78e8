//! Former methods of the core, until their callers have moved on.
#![allow(dead_code)]

use acl::UserId;
use commands::table::CommandRef;
use commands::{Args, CommandResult};
use store::DbIndex;

use crate::client::connection::Client;
use crate::client::exec_context::ExecContext;
use crate::client::handlers::describe::HasInspector;
use crate::client::permissions::HasAuthorizer;
use crate::client::push::HasPusher;
use crate::client::{limits, permissions};
use crate::cluster_node::nodes_file::HasNodesWriter;
use crate::core::Core;
use crate::process::session::SessionId;
use crate::tls::reload::HasTlsReloader;

impl Core {
    #[deprecated = "client: use client::limits::close_idle_clients(core)"]
    pub fn close_idle_clients(&mut self) {
        limits::close_idle_clients(self)
    }

    #[deprecated = "client: use clients.take_buffer()"]
    #[inline]
    pub fn take_buffer(&mut self) -> Vec<u8> {
        self.clients.take_buffer()
    }

    #[deprecated = "client: use clients.ensure_reply_buffer(client)"]
    #[inline]
    pub fn ensure_reply_buffer(&mut self, client: &mut Client) {
        self.clients.ensure_reply_buffer(client)
    }

    #[deprecated = "client: use clients.spare_memory()"]
    #[inline]
    pub fn spare_memory(&self) -> u64 {
        self.clients.spare_memory()
    }

    #[deprecated = "client: use clients.give_buffer(buffer)"]
    #[inline]
    pub fn give_buffer(&mut self, buffer: Vec<u8>) {
        self.clients.give_buffer(buffer)
    }

    #[deprecated = "client: use inspector().memory(client) (client::handlers::describe::HasInspector), or ClientDetails::client_memory"]
    #[inline]
    pub fn client_memory(&self, client: &Client) -> usize {
        self.inspector().memory(client)
    }

    #[deprecated = "client: use limits::count_client(host, client) (host: MeasureClients)"]
    #[inline]
    pub fn count_client(&mut self, client: &mut Client) {
        limits::count_client(self, client)
    }

    #[deprecated = "client: use limits::count_clients(host)"]
    #[inline]
    pub fn count_clients(&mut self) {
        limits::count_clients(self)
    }

    #[deprecated = "client: use permissions::check_permissions(host, client, command, args).or_else(|error| reject_command(command, error))"]
    #[inline]
    pub fn check_permissions(
        &mut self,
        client: &Client,
        command: CommandRef,
        args: &Args<'_>,
    ) -> CommandResult {
        permissions::check_permissions(self, client, command, args)
            .or_else(|error| self.telemetry.reject_command(command, error))
    }

    #[deprecated = "client: use client.is_allowed(directive)"]
    #[inline]
    pub fn allows(&self, client: &Client, directive: config::Allowed) -> bool {
        client.is_allowed(directive)
    }

    #[deprecated = "client: use permissions::permit_session(host, context, command, args) (host: client::permissions::Authorize)"]
    #[inline]
    pub fn permit_session(
        &mut self,
        context: ExecContext,
        command: CommandRef,
        args: &Args<'_>,
    ) -> CommandResult {
        permissions::permit_session(self, context, command, args)
    }

    #[deprecated = "client: use permissions::permit_in_exec(host, client, command, args) (host: client::permissions::Authorize)"]
    #[inline]
    pub fn permit_in_exec(&mut self, client: &Client, command: CommandRef, args: &Args<'_>) -> CommandResult {
        permissions::permit_in_exec(self, client, command, args)
    }

    #[deprecated = "client: use permissions::permit_in_script(host, session, user, db, command, args) (host: client::permissions::Authorize)"]
    #[inline]
    pub fn permit_in_script(
        &mut self,
        session: SessionId,
        user: UserId,
        db: DbIndex,
        command: CommandRef,
        args: &Args<'_>,
    ) -> CommandResult {
        permissions::permit_in_script(self, session, user, db, command, args)
    }

    #[deprecated = "client: use access.permits_user(user, db, command, args)"]
    #[inline]
    pub fn permits_user(&self, user: UserId, db: DbIndex, command: CommandRef, args: &Args<'_>) -> bool {
        self.access.permits_user(user, db, command, args)
    }

    #[deprecated = "client: use access.may_read_every_key(user, db, command, args)"]
    #[inline]
    pub fn may_read_every_key(
        &self,
        user: UserId,
        db: DbIndex,
        command: CommandRef,
        args: &Args<'_>,
    ) -> bool {
        self.access.may_read_every_key(user, db, command, args)
    }

    #[deprecated = "client: use clients.of(session)"]
    #[inline]
    pub fn client_of(&self, session: SessionId) -> Option<&Client> {
        self.clients.of(session)
    }

    #[deprecated = "client: use authorizer().log_denial(event) (client::permissions::HasAuthorizer)"]
    #[inline]
    pub fn log_denial(&mut self, event: acl::Event) {
        self.authorizer().log_denial(event)
    }

    #[deprecated = "client: use permissions::update_users(host) (host: client::permissions::Authorize)"]
    #[inline]
    pub fn update_users(&mut self) {
        permissions::update_users(self)
    }

    #[deprecated = "client: use pusher().push_to_client(session, write) (client::push::{HasPusher, Pusher::new(env, telemetry, clients)})"]
    #[inline]
    pub fn push_to_client(&mut self, session: SessionId, write: impl FnOnce(&mut resp::Reply)) {
        self.pusher().push_to_client(session, write)
    }

    #[deprecated = "client: use clients.session_at(index)"]
    #[inline]
    pub fn session_at(&self, index: u32) -> SessionId {
        self.clients.session_at(index)
    }

    #[deprecated = "client: use let has_subscriptions = pubsub.of(client.index()).is_some(); pusher().write_deferred_pushes(client, has_subscriptions)"]
    #[inline]
    pub fn write_deferred_pushes(&mut self, client: &mut Client) {
        let has_subscriptions = self.pubsub.of(client.index()).is_some();
        self.pusher().write_deferred_pushes(client, has_subscriptions)
    }

    #[deprecated = "client: use clients.begin_resumed(session)"]
    #[inline]
    pub fn begin_resumed(&mut self, session: SessionId) {
        self.clients.begin_resumed(session)
    }

    #[deprecated = "client: use pusher().end_resumed()"]
    #[inline]
    pub fn end_resumed(&mut self) {
        self.pusher().end_resumed()
    }

    #[deprecated = "client: use clients.yield_if_long(client, scheduler)"]
    #[inline]
    pub fn yield_if_long(&mut self, client: &mut Client) {
        self.clients.yield_if_long(client, &self.scheduler)
    }

    #[deprecated = "client: use clients.yield_client(client)"]
    #[inline]
    pub fn yield_client(&mut self, client: &mut Client) {
        self.clients.yield_client(client)
    }

    #[deprecated = "client: use client.peer_closed()"]
    #[inline]
    pub fn peer_closed(&mut self, client: &mut Client) {
        client.peer_closed()
    }

    #[deprecated = "client: use client.session()"]
    #[inline]
    pub fn session(&self, client: &Client) -> SessionId {
        SessionId { core: self.env.index(), ..client.session() }
    }

    #[deprecated = "client: use clients.queue_flush(index)"]
    #[inline]
    pub fn queue_flush(&mut self, index: u32) {
        self.clients.queue_flush(index)
    }

    #[deprecated = "client: use tls_reloader().adopt(settings) (tls::reload::HasTlsReloader)"]
    #[inline]
    pub fn adopt_tls(&mut self, settings: Result<crate::tls::Settings, String>) {
        self.tls_reloader().adopt(settings)
    }

    #[deprecated = "client: use let is_loading = loading.progress.is_some(); crate::tls::reload::reload_if_due(host, is_loading)"]
    #[inline]
    pub fn reload_tls_if_due(&mut self) {
        let is_loading = self.loading.is_loading();
        crate::tls::reload::reload_if_due(self, is_loading)
    }

    #[deprecated = "client: use nodes_writer().save_nodes_conf(save) (cluster_node::nodes_file::HasNodesWriter)"]
    #[inline]
    pub fn save_nodes_conf(&mut self, save: cluster::Save) {
        self.nodes_writer().save_nodes_conf(save)
    }

    #[deprecated = "client: use nodes_writer().sync_nodes_conf()"]
    #[inline]
    pub fn sync_nodes_conf(&mut self) {
        self.nodes_writer().sync_nodes_conf()
    }

    #[deprecated = "client: use nodes_writer().send_when_saved(core, || Message::X) or .send_packet_when_saved(link, bytes) (cluster_node::nodes_file::HasNodesWriter)"]
    #[inline]
    pub fn send_when_saved(&mut self, held: crate::cluster_node::nodes_file_state::HeldMessage) {
        self.nodes_writer().send_or_hold(held)
    }
}

impl crate::mesh::Mesh {
    #[deprecated = "client: delete Core::send_messages, which nothing calls"]
    pub fn flush(&mut self, ring: &mut runtime::ring::ClientRing, _: crate::client::held_replies::ReplyGate) {
        self.send_collected(|sleeper| ring.wake(sleeper))
    }
}

/// RESET
pub fn reset(core: &mut Core, call: &mut crate::client::call::Call<'_>) -> CommandResult {
    crate::exec::multi::handlers::drop_transaction(core, call.client);
    crate::pubsub::forget_subscriptions(core, call.client);
    crate::pubsub::monitor::forget_monitor(core, call.client);
    core.maintenance.unsubscribe(call.client.session());
    crate::tracking::stop_tracking(core, call.client);
    call.client.reset(&core.access);
    call.client.reply_mut().simple("RESET");
    Ok(())
}
