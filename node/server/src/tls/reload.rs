//! Reads the TLS files again: at CONFIG SET, at SIGUSR1, and when their contents change (`tls-auto-reload-interval`).
//!
//! Every core has its own settings, and the first one speaks for all in the log. Open connections keep their sessions.

use std::cell::RefCell;
use std::rc::Rc;

use runtime::executor;
use runtime::log::{notice, warning};

use crate::core::Core;
use crate::tls;

impl Core {
    /// Uses `settings` for new connections. Files that do not fit, such as a new certificate beside the old key, change
    /// nothing.
    pub fn adopt_tls(&mut self, settings: Result<tls::Settings, String>) {
        match settings {
            Ok(settings) => {
                if self.env.index() == 0 {
                    let new = settings.warnings.difference(&self.tls.warnings);
                    new.for_each(|text| warning!("{text}"));
                }
                self.tls = settings;
            }
            Err(e) if self.env.index() == 0 => warning!("TLS stays as it is: {e}"),
            Err(_) => {}
        }
    }

    /// Looks for changed files, if it is time.
    pub fn reload_tls_if_due(&mut self) {
        // Not while loading: the end of a reload tells systemd that the server is ready.
        if self.loading.progress.is_none() && self.env.process().reload.begin(self.env.index()) {
            self.spawn(reload_on_request);
        }
        let (tls, now_ms) = (&mut self.tls, self.env.process().clock.uptime_ms());
        let interval_ms = u64::from(self.env.config().tls.auto_reload_interval) * 1000;
        if interval_ms != 0 && tls.fingerprint.is_some() && now_ms >= tls.compared_ms + interval_ms {
            tls.compared_ms = now_ms;
            self.spawn(reload);
        }
    }
}

async fn reload_on_request(core: Rc<RefCell<Core>>) {
    if core.borrow().tls.fingerprint.is_some() {
        reload(core.clone()).await;
    }
    core.borrow().env.process().reload.end();
}

async fn reload(core: Rc<RefCell<Core>>) {
    let (config, version, known) = {
        let core = core.borrow();
        (core.env.config().clone(), core.env.config_version(), core.tls.fingerprint)
    };
    let changed = executor::run_on_helper(move || {
        let found = Some(tls::files::fingerprint(&config.tls));
        (found != known).then(|| (found, tls::settings(&config)))
    });
    let Some((found, settings)) = changed.await else { return };
    let mut core = core.borrow_mut();
    if core.env.config_version() != version {
        return; // CONFIG SET has read the files meanwhile, perhaps other ones.
    }
    if core.env.index() == 0 && settings.is_ok() {
        notice!("TLS materials reloaded successfully");
    }
    // Files that do not fit are reported once, and tried again when they change.
    core.tls.fingerprint = found;
    core.adopt_tls(settings);
}
