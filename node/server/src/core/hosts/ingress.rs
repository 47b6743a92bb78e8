//! What the core does for `coordinator` and `ingress`.

use std::sync::atomic::Ordering::SeqCst;

use commands::table::CommandRef;
use commands::{Args, CommandResult, Error};
use resp::Reply;

use crate::admin::report::{CoreReport, ReportRequest};
use crate::client::exec_context::ExecContext;
use crate::client::permissions::update_users;
use crate::coordinator::{CoreSet, Share};
use crate::core::Core;
use crate::process::session::SessionId;
use crate::scripts::Caller;
use crate::{blocking, eviction, ingress, migration, replication, scripts};

impl Core {
    /// The BUSY error, if a script keeps this core or the lock busy.
    pub fn busy_script_error(&self) -> Option<Error> {
        let is_lock_busy = self.env.process().suspended_scripts().load(SeqCst) > 0;
        (self.scripting.is_busy() || is_lock_busy).then(|| self.scripting.busy())
    }

    /// Brings this core up to date before a job of a sibling, if it `is_first` in its transaction. Returns whether the
    /// transaction may write here.
    pub fn prepare_for_job(&mut self, is_first: bool) -> bool {
        if is_first {
            self.telemetry.timer().stop();
            self.scheduler.wake_cron();
            update_users(self);
            eviction::make_room(self);
        }
        // A replica gets no writes from a transaction, and goes on with those of its master while a script is suspended.
        // Nor does a core with a suspended script of its own, whose writes must not wait for the transaction's.
        !self.replication.is_replica() && !self.scripting.is_suspended()
    }

    /// Ends what the open transaction adds to the logs of this core, and tells what that is.
    pub fn take_share(&mut self) -> Share {
        let (has_writes, awaits_aof) = (self.propagation.take_has_share(), !self.aof.is_settled());
        Share { has_writes, awaits_aof, awaits_stream: self.journal_lags() }
    }

    /// The cores that are needed to serve the next blocked client of this core, as far as it knows.
    pub fn cores_of_waiter(&mut self) -> CoreSet {
        self.blocked.cores_of_next(&self.cluster).unwrap_or(CoreSet::ALL)
    }

    /// Serves this core's blocked clients in their order. Returns true if it stopped at one that waits on several cores.
    pub fn serve_local_waiters(&mut self) -> bool {
        blocking::serve_local_waiters(self)
    }

    /// Serves the client at which [`Core::serve_local_waiters`] stopped on `core`, unless the transaction misses a core.
    pub fn serve_cross_core_waiter(&mut self, core: u16) {
        ingress::rerun_cross_core_wait(self, core);
    }

    /// Takes the slots that siblings have handed over to this core, ahead of its other messages.
    pub fn adopt_arrived_slots(&mut self) {
        migration::take_arrived_slots(self);
    }

    /// Brings the slots that are on their way between `cores` to their new owners.
    pub fn settle_moving_slots(&mut self, cores: &[u16]) {
        migration::collect_moving_slots(self, cores);
    }

    /// See [`CoreReport::collect`].
    pub fn collect_report(&self, request: ReportRequest<'_>) -> Result<CoreReport, Error> {
        CoreReport::collect(self, request)
    }

    /// Runs a script whose keys are all on this core.
    pub fn run_forwarded_script(
        &mut self,
        caller: Caller,
        command: CommandRef,
        args: &Args<'_>,
        reply: &mut Reply,
    ) -> CommandResult {
        scripts::run_script(self, caller, command, args, reply)
    }

    /// Forgets all that this core keeps for a client of a sibling: its watched keys and its waits.
    pub fn forget_forwarded_session(&mut self, session: SessionId) {
        self.forget_session(session);
    }

    /// Connects to the master, if this core has one. The link has waited for the end of loading.
    pub fn connect_after_loading(&mut self) {
        replication::reconnect(self);
    }

    /// Whether the client of a search is still there.
    pub fn awaits_search(&self, context: ExecContext) -> bool {
        self.clients.is_current(context.session) && !self.env.process().is_stopping()
    }

    /// Ends the open cross-core transaction, and sends the reply of a search that has paused.
    pub fn answer_search(&mut self, context: ExecContext, reply: &Reply) {
        let Some(mut client) = self.clients.take(context.session) else { return self.end_cross_core(true) };
        let request = ingress::open_request(self, &mut client);
        ingress::finish_cross_core(self, &mut client, request);
        self.clients.put(client);
        self.send_blocked_reply(context, reply, false);
    }
}
