//! `ringmaster-bench`: a load generator for servers and clusters that speak the Redis protocol.
//!
//! Most load generators have three weaknesses. They use as much CPU as the server they measure. They stop sending while
//! the server stalls, and so do not measure the stall. And they handle changes of a cluster poorly. This one uses one
//! thread per core with io_uring ([`engine`]), can send on a fixed schedule ([`engine::schedule`]), follows slots
//! through migrations and failovers ([`topology`]), and reports when it was itself the bottleneck ([`report`]).
//!
//! The modules in the order of a run: [`cli`] > [`bench`] > [`target`] (the server) and [`workload`] (the requests) >
//! [`session`] (one run) > [`engine`] (the threads) > [`report`] (the result as data) > [`verdict`] (whether it is
//! good) > [`output`] (the formatted result).

mod bench;
mod cli;
mod commands;
mod compare;
mod console;
mod distributed;
mod draft;
mod encode;
mod engine;
mod ledger;
mod machine;
mod options;
mod output;
mod parse;
mod process;
mod progress;
mod random;
mod recording;
mod reply;
mod report;
mod ring;
mod scale;
mod session;
mod slo;
mod stats;
mod target;
mod text;
mod tls;
mod topology;
mod traffic;
mod unicode;
mod verdict;
mod verify;
mod workload;

use std::process::ExitCode;

use clap::{CommandFactory, Parser};

fn main() -> ExitCode {
    let cli = match cli::Cli::try_parse() {
        Ok(cli) => cli,
        Err(e) if !e.use_stderr() => e.exit(), // --help and --version
        Err(e) => {
            let arguments: Vec<String> = std::env::args().skip(1).collect();
            return fail(&cli::habit(&e, &arguments).unwrap_or_else(|| cli::one_line(&e)));
        }
    };
    private::hide_arguments(&client::find_passwords(&cli::Cli::command(), &private::arguments()));
    ring::insist_on(cli.multiplexing_api);
    commands::execute(cli).map_or_else(|message| fail(&message), ExitCode::from)
}

fn fail(message: &str) -> ExitCode {
    // It may have the text of a server, which must not control the terminal.
    let message = message.replace(|c: char| c.is_control() && c != '\n', "?");
    console::note(&format!("ringmaster-bench: {message}\n"));
    ExitCode::FAILURE
}
