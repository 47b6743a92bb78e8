//! Reads the TLS files again: at CONFIG SET, at SIGUSR1, and when their contents change (`tls-auto-reload-interval`).
//!
//! Every core has its own settings, and the first one speaks for all in the log. Open connections keep their sessions.

use std::cell::RefCell;
use std::rc::Rc;

use runtime::executor;
use runtime::log::notice;

use crate::core::Core;

/// Looks for changed files, if it is time.
pub fn reload_if_due(core: &mut Core, is_loading: bool) {
    let env = &core.env;
    // Not while loading: the end of a reload tells systemd that the server is ready.
    if !is_loading && env.process().reload().begin(env.index()) {
        core.spawn(reload_on_request);
    }
    let Core { env, tls, .. } = core;
    let now_ms = env.process().clock().uptime_ms();
    let interval_ms = u64::from(env.config().tls.auto_reload_interval) * 1000;
    if tls.begin_comparison(now_ms, interval_ms) {
        core.spawn(reload);
    }
}

async fn reload_on_request(core: Rc<RefCell<Core>>) {
    if core.borrow_mut().tls.known_files().is_some() {
        reload(core.clone()).await;
    }
    core.borrow_mut().env.process().reload().end();
}

async fn reload(core: Rc<RefCell<Core>>) {
    let (config, version, known) = {
        let core = &mut *core.borrow_mut();
        let Core { env, tls, .. } = core;
        (env.config().clone(), env.config_version(), tls.known_files())
    };
    let changed = executor::run_on_helper(move || {
        let found = Some(tls::fingerprint(&config.tls));
        (found != known).then(|| (found, tls::settings(&config)))
    });
    let Some((found, settings)) = changed.await else { return };
    let core = &mut *core.borrow_mut();
    if core.env.config_version() != version {
        return; // CONFIG SET has read the files meanwhile, perhaps other ones.
    }
    if core.env.index() == 0 && settings.is_ok() {
        notice!("TLS materials reloaded successfully");
    }
    // Files that do not fit are reported once, and tried again when they change.
    core.tls.note_files(found);
    core.tls.adopt(settings, core.env.index() == 0);
}
