//! `ringmaster-tune`: checks whether a machine is set up well for Ringmaster, and calculates how much memory it needs.
//!
//! The most frequent causes of a slow server are outside the server: a network card queue on the wrong CPU, a
//! power-saving governor, or the CPU quota of a container. Each such setting is a knob ([`knobs`], one file each),
//! which can be checked, changed and checked again. Checks access the machine only through [`root`], so tests can use
//! recorded machines.
//!
//! The modules in the order of a check: [`cli`] > [`commands`] > [`goal`] (the server) > [`knobs`] (the findings) >
//! [`report`]. `plan` and `apply` both continue with [`script`], so that exactly the displayed changes are applied.
//! Memory sizes are separate: [`size`] calculates them from the measurements of [`measure`].

#![forbid(unsafe_code)]

mod apply;
mod cli;
mod commands;
mod console;
mod finding;
mod goal;
mod journal;
mod knobs;
mod machine;
mod measure;
mod report;
mod root;
mod script;
mod size;
#[cfg(test)]
mod testing;
mod units;

use std::process::ExitCode;

use clap::Parser;

/// sysexits' EX_USAGE. The exit codes below it describe the state of the machine.
const USAGE: u8 = 64;

fn main() -> ExitCode {
    let cli = cli::Cli::try_parse().unwrap_or_else(|e| {
        let _ = e.print();
        std::process::exit(if e.use_stderr() { i32::from(USAGE) } else { 0 })
    });
    commands::execute(cli).unwrap_or_else(|message| {
        console::note(&format!("ringmaster-tune: {message}\n"));
        ExitCode::from(USAGE)
    })
}
