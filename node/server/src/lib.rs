//! Ringmaster: one process with many cores, each of which is a complete master of a Redis Cluster.
//!
//! The path of a request:
//!
//! 1. `client::accept` accepts the connection, and `runtime::ring` receives its bytes.
//! 2. `exec::request` splits the bytes into requests, with the parser of `resp`.
//! 3. `dispatch` looks the command up in `commands::table` and checks whether the client may run it.
//! 4. `cluster_node::route` decides where it runs: on this core, on another core of the process (through `mesh` and
//!    `ingress`), or on another node (MOVED).
//! 5. The handler in `commands` runs it on `store`.
//! 6. `client::output` sends the reply.
//!
//! `event_loop` drives all of this. Only `runtime::executor` runs tasks, and only `runtime::ring` uses io_uring.
//!
//! Modules import one another in one direction. From the bottom to the top: `tls`, `telemetry` and `transaction`;
//! `process` and `data`; `ingress`; `connections`; `observers` and `propagation`; `siblings`; `node`; `scripts` and
//! `turn`; `core`; `event_loop` and `server_commands`; `dispatch` and `metrics`; `start`. Up to `turn` they hold state
//! and do not use `core::Core`; the methods of `Core` are in `core` and above.

#[macro_use]
mod view;

mod prefetch;

mod admin;
mod blocking;
mod client;
mod cluster_node;
mod command;
mod coordinator;
mod core;
mod eviction;
mod exec;
mod ingress;
mod keyspace;
mod mesh;
mod metrics;
mod migration;
mod process;
mod propagation;
mod pubsub;
mod replication;
mod scheduler;
mod scripts;
mod shutdown;
mod start;
mod storage;
mod telemetry;
mod tls;
mod tracking;

pub use metrics::http;
pub use runtime::Allocator;

/// The output of `--version` and `-v`.
fn version() -> String {
    format!("Ringmaster v={} (Redis {} compatible)", env!("CARGO_PKG_VERSION"), process::REDIS_VERSION)
}

/// Runs the server with the arguments of the process, until it shuts down.
pub fn run() {
    // A core that unwound would leave its siblings serving a part of the keys.
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        report(panic);
        std::process::abort()
    }));
    let args: Vec<String> =
        std::env::args_os().skip(1).map(|arg| arg.to_string_lossy().into_owned()).collect();
    match args.first().map(String::as_str) {
        Some("--version" | "-v") if args.len() == 1 => return println!("{}", version()),
        Some("--help" | "-h") if args.len() == 1 => return print!("{}", config::help()),
        _ => {}
    }
    let loaded = match config::load(&args, &mut config::Disk) {
        Ok(loaded) => loaded,
        Err(error) => {
            eprintln!("{error}");
            std::process::exit(1);
        }
    };
    if let Err(sentence) = start::run(loaded) {
        runtime::log::write(runtime::log::Level::Warning, 'X', &sentence);
        eprintln!("{sentence}");
        std::process::exit(1);
    }
}
