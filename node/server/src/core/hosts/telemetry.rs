//! What the core does for INFO, the reports, CONFIG SET and DEBUG.

use commands::{CommandResult, Error};
use config::Config;

use crate::client::call::Call;
use crate::core::Core;
use crate::scripts::handlers::function::Functions;
use crate::storage;

impl Core {
    /// The bytes of this core that do not count toward `maxmemory`.
    pub fn memory_exempt_from_eviction(&self) -> u64 {
        self.not_counted_for_eviction()
    }

    /// The data of FUNCTION STATS. It is refused while a script of EVAL is suspended.
    pub fn function_stats(&self) -> Result<Functions, Error> {
        Functions::collect(self)
    }

    /// Turns the append-only file of this core on or off. This can fail, so it comes before the change is committed.
    pub fn switch_aof(&mut self, on: bool) -> Result<(), &'static str> {
        if on {
            self.env.process().aof_progress().begin_run();
        }
        storage::set_aof_enabled(self, on)
    }

    /// Makes all subjects of this core follow a new configuration.
    pub fn reconfigure(&mut self, version: u64, config: Config) {
        self.adopt_config(version, config);
    }

    /// DEBUG RELOAD
    pub fn debug_reload(&mut self, call: &mut Call<'_>) -> CommandResult {
        storage::debug::reload(self, call)
    }

    /// DEBUG LOADAOF
    pub fn debug_load_aof(&mut self, call: &mut Call<'_>) -> CommandResult {
        storage::debug::load_aof(self, call)
    }
}
