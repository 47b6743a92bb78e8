//! Serves the metrics port: accepts connections, checks permissions, and answers one request per connection.

use std::cell::{Cell, RefCell};
use std::os::fd::OwnedFd;
use std::rc::Rc;
use std::time::Duration;

use acl::{Context, Event, Reason};
use commands::Args;
use commands::table::CommandRef;
use runtime::executor;
use runtime::executor::{Listener, Stream};
use runtime::log::warning;

use crate::connections::permissions::update_users;
use crate::core::Core;
use crate::metrics::collect::ask;
use crate::metrics::http::{HEAD_MAX, Request, Response};
use crate::metrics::questions::{Answer, Question, SlotMetric};
use crate::metrics::sample::report;
use crate::metrics::table::Scope;
use crate::metrics::{dashboard, exposition, hot_keys, http, probes};
use crate::telemetry::sample::Report;

/// Maximum number of simultaneous connections. Further ones are closed.
const CONNECTIONS_MAX: u32 = 16;

/// Time limit for receiving the request head, and for sending the response.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// Time for the client to close the connection after the response. Closing it while the client still sends would
/// discard the response.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Size of the read buffer in bytes.
const READ_BYTES: usize = 2 << 10;

/// Delay after a failed accept.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Reports key names, which need more permissions than the metrics.
const HOT_KEYS: &str = "/api/hotkeys";

const JSON: &str = "application/json";

/// The dashboard must not load anything from other servers.
const CONTENT_SECURITY_POLICY: &str = "Content-Security-Policy: default-src 'none'; style-src 'unsafe-inline'; script-src \
                      'unsafe-inline'; connect-src 'self'; img-src data:; base-uri 'none'; frame-ancestors 'none'\r\n";

/// Serves requests on `listeners`.
pub fn open(core: &Rc<RefCell<Core>>, listeners: Vec<OwnedFd>) {
    let connections = Rc::new(Cell::new(0));
    for listener in listeners {
        executor::spawn_local(accept(core.clone(), Listener::new(listener), connections.clone()));
    }
}

async fn accept(core: Rc<RefCell<Core>>, listener: Listener, connections: Rc<Cell<u32>>) {
    loop {
        match listener.accept().await {
            Ok(_) if connections.get() >= CONNECTIONS_MAX => {}
            Ok(mut stream) => {
                connections.set(connections.get() + 1);
                let (core, connections) = (core.clone(), connections.clone());
                executor::spawn_local(async move {
                    serve(&core, &mut stream).await;
                    connections.set(connections.get() - 1);
                });
            }
            Err(e) => {
                warning!("Error accepting a connection on the metrics port: {e}");
                executor::sleep(ACCEPT_PAUSE).await;
            }
        }
    }
}

/// Answers one request.
async fn serve(core: &RefCell<Core>, stream: &mut Stream) {
    let late = Err(Response::refusal("408 Request Timeout"));
    let (response, head_only) =
        match executor::with_timeout(REQUEST_TIMEOUT, read_head(stream)).await.unwrap_or(late) {
            Ok(None) => return,
            Ok(Some(request)) => (respond(core, stream, &request).await, request.head_only),
            Err(response) => (response, false),
        };
    let bytes = response.encode(head_only);
    if let Some(Ok(())) = executor::with_timeout(REQUEST_TIMEOUT, stream.write_all(&bytes)).await {
        stream.shutdown_write();
        executor::with_timeout(CLOSE_TIMEOUT, read_rest(stream)).await;
    }
}

/// Reads the request head. `None` if the connection ends first.
async fn read_head(stream: &mut Stream) -> Result<Option<Request>, Response> {
    let mut head = Vec::new();
    let mut buffer = [0; READ_BYTES];
    loop {
        let Ok(len @ 1..) = stream.read(&mut buffer).await else { return Ok(None) };
        head.extend_from_slice(&buffer[..len.min(HEAD_MAX - head.len().min(HEAD_MAX))]);
        if let Some(request) = http::parse(&head)? {
            return Ok(Some(request));
        }
    }
}

/// Reads and discards input until the connection ends.
async fn read_rest(stream: &mut Stream) {
    let mut buffer = [0; READ_BYTES];
    while let Ok(1..) = stream.read(&mut buffer).await {}
}

async fn respond(core: &RefCell<Core>, stream: &Stream, request: &Request) -> Response {
    if let Some(response) = probes::respond(core, request).await {
        return response;
    }
    if let Err(refusal) = check_permission(&mut core.borrow_mut(), stream, request) {
        return refusal;
    }
    match request.path.as_str() {
        "/" => Response::page("text/html; charset=utf-8", dashboard::PAGE).with(CONTENT_SECURITY_POLICY),
        "/metrics" => {
            let (process, cores) = reports(core).await;
            Response::page(exposition::MEDIA_TYPE, exposition::write(&process, &cores))
        }
        "/api/state" => {
            let (process, cores) = reports(core).await;
            let core = &*core.borrow();
            Response::page(JSON, dashboard::state(core, &process, &cores))
        }
        "/api/slots" => {
            let Some(metric) = request.query.strip_prefix("by=").and_then(SlotMetric::named) else {
                return Response::refusal("400 Bad Request");
            };
            let cores = ask(core, Question::Slots(metric)).await;
            let runs = cores.into_iter().map(|answer| match answer {
                Some(Answer::Slots(runs)) => runs,
                _ => Vec::new(),
            });
            Response::page(JSON, dashboard::slots(runs))
        }
        HOT_KEYS => {
            let cores = ask(core, Question::HotKeys).await;
            let reports = cores.into_iter().map(|answer| match answer {
                Some(Answer::HotKeys(report)) => report,
                _ => None,
            });
            Response::page(JSON, hot_keys::write(&reports.collect::<Vec<_>>()))
        }
        _ => Response::refusal("404 Not Found"),
    }
}

/// The samples of the process, and of each core that answered.
async fn reports(core: &RefCell<Core>) -> (Report, Vec<Option<Report>>) {
    let cores = ask(core, Question::Samples).await;
    let process = report(&core.borrow(), Scope::Process);
    let cores = cores.into_iter().map(|answer| match answer {
        Some(Answer::Samples(report)) => Some(report),
        _ => None,
    });
    (process, cores.collect())
}

/// Checks whether the request is permitted. The user needs permission for INFO, or for HOTKEYS GET where key names are
/// reported. While the default user has no password, `protected-mode` refuses remote connections.
fn check_permission(core: &mut Core, stream: &Stream, request: &Request) -> Result<(), Response> {
    update_users(core);
    let open = !core.access.users().requires_auth();
    if open && core.env.config().network.protected_mode && stream.is_remote() {
        return Err(Response::refusal("403 Forbidden"));
    }
    let default = core.access.users().default_user().clone();
    let user = match &request.login {
        None if open => default,
        None => return Err(unauthorized()),
        Some((name, password)) => {
            let name = if name.is_empty() { acl::DEFAULT } else { name };
            match core.access.users().authenticate(name, password) {
                Some(user) => user.clone(),
                None => {
                    log_failed_login(core, name, stream);
                    return Err(unauthorized());
                }
            }
        }
    };
    let words: &[&[u8]] = if request.path == HOT_KEYS { &[b"hotkeys", b"get"] } else { &[b"info"] };
    let args = Args::new(words);
    // Clients cannot present a certificate on this port. If the server requires certificates, key names are reported
    // only to users with a password.
    let unproven =
        request.path == HOT_KEYS && core.env.config().requires_certificate() && user.needs_no_password();
    let may = !unproven
        && CommandRef::resolve_trusted(&args).is_ok_and(|command| user.check(&command, &args).is_ok());
    if may { Ok(()) } else { Err(Response::refusal("403 Forbidden")) }
}

fn unauthorized() -> Response {
    Response::refusal("401 Unauthorized")
        .with("WWW-Authenticate: Basic realm=\"ringmaster\", charset=\"UTF-8\"\r\n")
}

fn log_failed_login(core: &mut Core, name: &[u8], stream: &Stream) {
    core.access.log_denial(
        &core.env,
        &mut core.telemetry,
        Event {
            reason: Reason::Auth,
            context: Context::TopLevel,
            object: b"metrics-port".to_vec(),
            username: name.to_vec(),
            client: format!("addr={}", stream.ips().0),
        },
    );
}
