//! Old names.
use super::*;
use crate::core::Core;
impl Core {
    #[deprecated = "lead: use scripts::run_script(host, ..) with host: scripts::RunScripts"]
    pub fn run_script(
        &mut self,
        caller: Caller,
        command: CommandRef,
        args: &Args<'_>,
        reply: &mut Reply,
    ) -> CommandResult {
        run_script(self, caller, command, args, reply)
    }
    #[deprecated = "lead: use scripts::end_killed_script(host) with host: scripts::ResumeScripts, or an up-call"]
    pub fn end_killed_script(&mut self) {
        end_killed_script(self)
    }

    #[deprecated = "lead: use scripting.busy_forbids(flags, coordinator.is_held())"]
    pub fn busy_forbids(&self, flags: table::Flags) -> Option<Error> {
        self.scripting.busy_forbids(flags, self.coordinator.is_held())
    }

    #[deprecated = "lead: use scripting.load_function_library"]
    pub fn load_function_library(&mut self, c: &[u8], r: bool) -> Result<String, String> {
        self.scripting.load_function_library(c, r)
    }
    #[deprecated = "lead: use scripting.load_function_libraries"]
    pub fn load_function_libraries(&mut self, c: &[Vec<u8>], p: RestorePolicy) -> Result<(), String> {
        self.scripting.load_function_libraries(c, p)
    }
    #[deprecated = "lead: use scripts::spawn_between_scripts(host, task) with Spawn + HasScripts"]
    pub fn spawn_between_scripts<T: Future<Output = ()> + 'static>(
        &self,
        task: impl FnOnce(Rc<RefCell<Core>>) -> T + 'static,
    ) {
        spawn_between_scripts(self, task)
    }
    #[deprecated = "lead: use scripts::with_internal_client(host, ..) with scripts::HasInternalClient"]
    pub fn with_internal_client(
        &mut self,
        r: &mut Reply,
        c: ExecContext,
        run: impl FnOnce(&mut Core, &mut Client) -> commands::CommandResult,
    ) -> commands::CommandResult {
        with_internal_client(self, r, c, run)
    }
}
