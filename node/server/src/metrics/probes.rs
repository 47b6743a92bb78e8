//! Probes: `/livez`, `/startupz` and `/readyz` for orchestrators, and the watchdog of systemd.
//!
//! They need no password, since a probe has none. So they report states only: no number, name or address.

use std::cell::RefCell;
use std::rc::Rc;

use runtime::executor;

use crate::admin::info::health::awaits_sync;
use crate::core::Core;
use crate::group::Role;
use crate::metrics::collect::ask;
use crate::metrics::http::{Request, Response};
use crate::metrics::questions::{Answer, Health, Question};
use crate::process::supervisor;

/// Something that keeps a core from serving.
struct Check {
    /// Its name in `?exclude=`.
    name: &'static str,
    /// What the answer says of a core that fails it.
    text: &'static str,
    fails: fn(&Health) -> bool,
}

const LOADING: Check = Check { name: "loading", text: "loads its data", fails: |core| core.is_loading };

const READY: &[Check] = &[
    LOADING,
    Check { name: "script", text: "is busy with a script", fails: |core| core.is_busy },
    Check { name: "shutdown", text: "shuts down", fails: |core| core.is_stopping },
    Check { name: "cluster", text: "finds the cluster down", fails: |core| core.is_cluster_down },
    Check { name: "replication", text: "waits for its master's data", fails: |core| core.awaits_sync },
];

/// What keeps this core from serving.
pub(super) fn health_of(core: &Core) -> Health {
    Health {
        is_loading: core.loading.is_loading(),
        is_busy: core.scripting.is_busy(),
        is_stopping: core.shared.shutdown.is_requested(),
        is_cluster_down: !core.cluster.is_ok() || *core.group.role() == Role::Unknown,
        // A replica that has lost its master stays ready: it is about to take over.
        awaits_sync: awaits_sync(core),
    }
}

/// Answers `request` if it is a probe. Every probe fails while a core does not answer.
pub(super) async fn respond(core: &RefCell<Core>, request: &Request) -> Option<Response> {
    let checks: &[Check] = match request.path.as_str() {
        "/livez" => &[],
        "/startupz" => &[LOADING],
        "/readyz" => READY,
        _ => return None,
    };
    let is_excluded = |name| request.query.split('&').any(|part| part.strip_prefix("exclude=") == Some(name));
    let fault = |(index, answer): (usize, Option<Answer>)| {
        let text = match answer {
            Some(Answer::Health(health)) => {
                checks.iter().find(|check| (check.fails)(&health) && !is_excluded(check.name))?.text
            }
            _ => "does not answer",
        };
        Some(format!("core {index} {text}\n"))
    };
    let faults: String =
        ask(core, Question::Health).await.into_iter().enumerate().filter_map(fault).collect();
    Some(match faults.is_empty() {
        true => Response::page("text/plain; charset=utf-8", "ok\n"),
        false => Response { body: faults.into_bytes(), ..Response::refusal("503 Service Unavailable") },
    })
}

/// Tells systemd that the process is alive as long as all cores answer, if its service has a watchdog.
pub async fn feed_watchdog(core: Rc<RefCell<Core>>) {
    let Some(interval) = supervisor::watchdog_interval() else { return };
    loop {
        if ask(&core, Question::Health).await.iter().all(Option::is_some) {
            supervisor::notify("WATCHDOG=1\n");
        }
        executor::sleep(interval).await;
    }
}
