//! What the core does for `coordinator` and `ingress`.

use std::sync::atomic::Ordering::SeqCst;

use commands::table::CommandRef;
use commands::{Args, CommandResult, Error};
use resp::Reply;

use crate::admin::report::{CoreReport, ReportRequest};
use crate::blocking::Unblock;
use crate::client::exec_context::ExecContext;
use crate::client::permissions::update_users;
use crate::coordinator::{Coordinate, CoreSet, Share};
use crate::core::Core;
use crate::ingress::import::{ApplyImport, ImportFiles, ShareFunctions};
use crate::ingress::{CollectReports, FanOut, LocateKeys, RunAcrossCores, RunForwarded, RunRequests};
use crate::process::session::SessionId;
use crate::propagation::Propagate;
use crate::scripts::Caller;
use crate::search::query::RunSearches;
use crate::{blocking, eviction, ingress, migration, replication, scripts};

impl Coordinate for Core {
    fn busy_script_error(&self) -> Option<Error> {
        let is_lock_busy = self.env.process().suspended_scripts().load(SeqCst) > 0;
        (self.scripting.is_busy() || is_lock_busy).then(|| self.scripting.busy())
    }

    fn prepare_for_job(&mut self, is_first: bool) -> bool {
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

    fn take_share(&mut self) -> Share {
        let (has_writes, awaits_aof) = (self.propagation.take_has_share(), !self.aof.is_settled());
        Share { has_writes, awaits_aof, awaits_stream: self.journal_lags() }
    }

    fn cores_of_waiter(&mut self) -> CoreSet {
        self.blocked.cores_of_next(&self.cluster).unwrap_or(CoreSet::ALL)
    }

    fn serve_local_waiters(&mut self) -> bool {
        blocking::serve_local_waiters(self)
    }

    fn serve_cross_core_waiter(&mut self, core: u16) {
        ingress::rerun_cross_core_wait(self, core);
    }
}

impl LocateKeys for Core {
    fn adopt_arrived_slots(&mut self) {
        migration::take_arrived_slots(self);
    }

    fn settle_moving_slots(&mut self, cores: &[u16]) {
        migration::collect_moving_slots(self, cores);
    }
}

impl CollectReports for Core {
    fn collect_report(&self, request: ReportRequest<'_>) -> Result<CoreReport, Error> {
        CoreReport::collect(self, request)
    }
}

impl RunForwarded for Core {
    fn run_forwarded_script(
        &mut self,
        caller: Caller,
        command: CommandRef,
        args: &Args<'_>,
        reply: &mut Reply,
    ) -> CommandResult {
        scripts::run_script(self, caller, command, args, reply)
    }

    fn forget_forwarded_session(&mut self, session: SessionId) {
        self.forget_session(session);
    }
}

impl ShareFunctions for Core {
    fn connect_after_loading(&mut self) {
        replication::reconnect(self);
    }
}

impl FanOut for Core {}
impl RunRequests for Core {}
impl RunAcrossCores for Core {}
impl ApplyImport for Core {}
impl ImportFiles for Core {}

impl RunSearches for Core {
    fn awaits_search(&self, context: ExecContext) -> bool {
        self.clients.is_current(context.session) && !self.env.process().is_stopping()
    }

    fn answer_search(&mut self, context: ExecContext, reply: &Reply) {
        let Some(mut client) = self.clients.take(context.session) else { return self.end_cross_core(true) };
        let request = ingress::open_request(self, &mut client);
        ingress::finish_cross_core(self, &mut client, request);
        self.clients.put(client);
        self.send_blocked_reply(context, reply, false);
    }
}
