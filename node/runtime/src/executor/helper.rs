//! The helper thread of a core, for slow work that cannot be divided into time slices.
//!
//! Host names have a second one, so that no save or RESTORE waits for a name server that does not answer.

use std::cell::{OnceCell, RefCell};
use std::collections::HashMap;
use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Poll, Waker};
use std::thread::{self, LocalKey};
use std::time::{Duration, Instant};

use crate::{allocator, cpus};

/// How long the result of a lookup is used again. Links to nodes that are down are retried ten times a second.
const LOOKUP_LIFE: Duration = Duration::from_secs(1);

type Addresses = io::Result<Vec<IpAddr>>;

type Job = Box<dyn FnOnce() + Send>;

thread_local! {
    /// The job queue of this core's helper thread, which the first job starts.
    static JOBS: OnceCell<Sender<Job>> = const { OnceCell::new() };
    /// The same for the thread that looks up host names.
    static LOOKUPS: OnceCell<Sender<Job>> = const { OnceCell::new() };
    /// On that thread: the recent results, by host name.
    static RECENT: RefCell<HashMap<String, (Instant, Addresses)>> = RefCell::default();
}

/// The result of a job, and the task that waits for it.
struct JobResult<T> {
    result: Option<T>,
    waiting: Option<Waker>,
}

/// Runs `work` on this core's helper thread and returns its result. Memory that `work` allocated and did not free is
/// counted for this core.
pub async fn run_on_helper<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    run_on(&JOBS, work).await
}

async fn run_on<T: Send + 'static>(
    queue: &'static LocalKey<OnceCell<Sender<Job>>>,
    work: impl FnOnce() -> T + Send + 'static,
) -> T {
    let promise = Arc::new(Mutex::new(JobResult { result: None, waiting: None }));
    let kept = promise.clone();
    let job = Box::new(move || {
        let result = work();
        let mut promise = kept.lock().unwrap_or_else(PoisonError::into_inner);
        promise.result = Some((result, allocator::take_held_bytes()));
        if let Some(waiting) = promise.waiting.take() {
            waiting.wake();
        }
    });
    queue.with(|jobs| {
        // The helper thread runs as long as the sender exists; a panic in it ends the process.
        let _ = jobs.get_or_init(start).send(job);
    });
    let (result, bytes) = poll_fn(|context| {
        let mut promise = promise.lock().unwrap_or_else(PoisonError::into_inner);
        match promise.result.take() {
            Some(result) => Poll::Ready(result),
            None => {
                promise.waiting = Some(context.waker().clone());
                Poll::Pending
            }
        }
    })
    .await;
    allocator::add_held_bytes(bytes);
    result
}

fn start() -> Sender<Job> {
    let (jobs, queue): (_, Receiver<Job>) = channel();
    let name = thread::current().name().map_or("helper".to_owned(), |core| format!("{core}-aside"));
    let aside = cpus::aside();
    let run = move || {
        cpus::stand_aside(aside);
        queue.into_iter().for_each(|job| job());
    };
    thread::Builder::new().name(name).spawn(run).expect("a process that serves can start a thread");
    jobs
}

/// Resolves `host` to its first address, IPv4 by preference.
///
/// # Errors
/// An error of the lookup; `NotFound` if there is no address.
pub async fn resolve(host: &str, port: u16) -> io::Result<SocketAddr> {
    let first = resolve_all(host).await?.into_iter().min_by_key(IpAddr::is_ipv6);
    Ok(SocketAddr::new(first.ok_or(io::ErrorKind::NotFound)?, port))
}

/// All addresses of `host`. The lookup runs on another thread; an IP address needs none.
///
/// # Errors
/// An error of the lookup.
pub async fn resolve_all(host: &str) -> Addresses {
    if let Ok(ip) = host.parse() {
        return Ok(vec![ip]);
    }
    let (host, asked) = (host.to_owned(), Instant::now());
    run_on(&LOOKUPS, move || look_up(host, asked)).await
}

/// Results that were fresh at the time `asked` count, so a queue that grew behind a slow lookup is emptied at once.
fn look_up(host: String, asked: Instant) -> Addresses {
    RECENT.with_borrow_mut(|recent| {
        recent.retain(|_, (at, _)| asked < *at + LOOKUP_LIFE);
        let (_, found) = recent.entry(host).or_insert_with_key(|host| {
            let found = (host.as_str(), 0).to_socket_addrs();
            (Instant::now(), found.map(|all| all.map(|address| address.ip()).collect()))
        });
        found.as_ref().cloned().map_err(|e| io::Error::new(e.kind(), e.to_string()))
    })
}
