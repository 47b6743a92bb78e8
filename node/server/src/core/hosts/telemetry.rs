//! What the core does for INFO, the reports, CONFIG SET and DEBUG.

use commands::{CommandResult, Error};
use config::Config;

use crate::admin::config::Reconfigure;
use crate::admin::debug::DebugHost;
use crate::admin::info::ReadInfo;
use crate::admin::report::Reports;
use crate::client::call::Call;
use crate::core::Core;
use crate::eviction::EvictionHost;
use crate::scripts::handlers::function::Functions;
use crate::storage;

impl ReadInfo for Core {
    fn memory_exempt_from_eviction(&self) -> u64 {
        EvictionHost::not_counted_for_eviction(self)
    }
}

impl Reports for Core {
    fn function_stats(&self) -> Result<Functions, Error> {
        Functions::collect(self)
    }
}

impl Reconfigure for Core {
    fn switch_aof(&mut self, on: bool) -> Result<(), &'static str> {
        if on {
            self.env.process().aof_progress().begin_run();
        }
        storage::set_aof_enabled(self, on)
    }

    fn reconfigure(&mut self, version: u64, config: Config) {
        self.adopt_config(version, config);
    }
}

impl DebugHost for Core {
    fn debug_reload(&mut self, call: &mut Call<'_>) -> CommandResult {
        storage::debug::reload(self, call)
    }

    fn debug_load_aof(&mut self, call: &mut Call<'_>) -> CommandResult {
        storage::debug::load_aof(self, call)
    }
}
