//! Ringmaster: one process with many cores, each of which is a complete master of a Redis Cluster.
//!
//! Each module is one subject. `core` owns their state and runs the event loop, and `exec` takes a request through
//! them. ARCHITECTURE.md lists their layers.

mod admin;
mod blocking;
mod client;
mod cluster_node;
mod command;
mod connections;
mod coordinator;
mod core;
mod definitions;
mod defrag;
mod eviction;
mod exec;
mod group;
mod ingress;
mod keyspace;
mod mesh;
mod metrics;
mod migration;
mod prefetch;
mod process;
mod propagation;
mod pubsub;
mod relay;
mod replication;
mod route;
mod scheduler;
mod scripts;
mod search;
mod shutdown;
mod start;
mod storage;
mod telemetry;
mod tracking;
mod writes;

pub use metrics::http;
pub use runtime::Allocator;

/// The output of `--version` and `-v`.
fn version() -> String {
    let (number, commit) = (env!("CARGO_PKG_VERSION"), version::COMMIT);
    format!("Ringmaster v={number} sha={commit} (Redis {} compatible)", process::REDIS_VERSION)
}

/// The arguments of the process for [`run`]. Their secrets are gone from the process list afterwards.
pub fn take_arguments() -> Vec<String> {
    let args = private::arguments();
    private::hide_arguments(&config::find_secrets(&args));
    args
}

/// Runs the server until it shuts down. `args` are the arguments of the process, without the name of the program.
pub fn run(args: &[String]) {
    // A core that unwound would leave its siblings serving a part of the keys.
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        runtime::storage::survive_panic(panic);
        report(panic);
        std::process::abort()
    }));
    match args.first().map(String::as_str) {
        Some("--version" | "-v") if args.len() == 1 => return println!("{}", version()),
        Some("--help" | "-h") if args.len() == 1 => return print!("{}", config::help()),
        _ => {}
    }
    let loaded = match config::load(args, &mut config::Disk) {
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
