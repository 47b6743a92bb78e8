//! The former names of [`Coordinate`].

use commands::Error;
use smallvec::SmallVec;

use crate::coordinator::{Coordinate, Cores};
use crate::core::Core;
use crate::scripts::ScriptKind;

impl Core {
    #[deprecated = "ingress: use Coordinate::all_cores (import the trait; same name)"]
    pub fn all_cores(&self) -> Cores {
        Coordinate::all_cores(self)
    }

    #[deprecated = "ingress: use Coordinate::begin_cross_core"]
    pub fn begin_unit(&mut self, needs_siblings: bool) -> Result<(), Error> {
        Coordinate::begin_cross_core(self, needs_siblings)
    }

    #[deprecated = "ingress: use Coordinate::end_cross_core (serve_blocked is now `if blocked.has_due() { host.serve_waiters() }`)"]
    pub fn end_unit(&mut self, serves_blocked: bool) {
        Coordinate::end_cross_core(self, serves_blocked)
    }

    #[deprecated = "ingress: use Coordinate::attend_to_coordinator(Core::handle_messages)"]
    pub fn attend_to_leader(&mut self) {
        Coordinate::attend_to_coordinator(self, Core::handle_messages)
    }

    #[deprecated = "ingress: use Coordinate::leave_transactions"]
    pub fn leave_units(&mut self) {
        Coordinate::leave_transactions(self)
    }

    #[deprecated = "ingress: use Coordinate::on_cores (same name)"]
    pub fn on_cores<R: Send>(
        &mut self,
        cores: &[u16],
        job: impl Fn(&mut Core) -> R + Sync,
    ) -> SmallVec<[R; 4]> {
        Coordinate::on_cores(self, cores, job)
    }

    #[deprecated = "ingress: use Coordinate::on_core (same name)"]
    pub fn on_core<R: Send>(&mut self, core: u16, job: impl Fn(&mut Core) -> R + Sync) -> R {
        Coordinate::on_core(self, core, job)
    }

    #[deprecated = "ingress: use Coordinate::cores_of_transaction"]
    pub fn cores_of_unit(&self) -> Cores {
        Coordinate::cores_of_transaction(self)
    }

    #[deprecated = "ingress: use Coordinate::suspend_cross_core"]
    pub fn release_siblings(&mut self) {
        Coordinate::suspend_cross_core(self)
    }

    #[deprecated = "ingress: belongs in scripts: host.on_cores(&host.sibling_cores(), |host| scripting.set_suspended_at_sibling(script))"]
    pub fn set_siblings_busy(&mut self, script: Option<ScriptKind>) {
        self.on_cores(&self.sibling_cores(), |core| core.scripting.set_suspended_at_sibling(script));
    }

    #[deprecated = "ingress: use set_siblings_busy(None), then Coordinate::end_resumed_cross_core"]
    pub fn end_suspended_unit(&mut self) {
        self.set_siblings_busy(None);
        self.end_resumed_cross_core();
    }

    #[deprecated = "ingress: use blocked.retry_postponed(), then coordinator.retry_postponed(&mut mesh)"]
    pub fn retry_postponed_units(&mut self) {
        self.blocked.retry_postponed();
        self.coordinator.retry_postponed(&mut self.mesh);
    }
}
