//! `ringmaster-ctl`: one command for each job of an operator.
//!
//! - `survey`: asks all nodes of a cluster, and groups them into processes and machines. `status` shows that.
//! - `plan`: the steps from one layout to another, without I/O. `change` carries them out.
//! - `backup`: backups, and their restore and export.
//! - `save`: ends a change or a restore with the keys on disk.
//! - `files`: checks and repairs data files, without a server.
//! - `snapshot`: reads and writes RDB files for `backup` and `files`.
//!
//! The program keeps no state of its own. A command that was interrupted finds from the cluster or the files what is left.

#![forbid(unsafe_code)]

#[macro_use]
mod console;

mod backup;
mod change;
mod cli;
mod files;
mod plan;
mod save;
mod snapshot;
mod status;
mod survey;

use std::process::ExitCode;

use clap::{CommandFactory, Parser};

use crate::change::Change;
use crate::cli::{Cli, Command};
use crate::survey::Session;

/// An error is one or more sentences for the operator.
type Result<T> = std::result::Result<T, String>;

/// The exit status for a wrong command line, and of `status` without an answer. Monitoring plugins call it UNKNOWN.
const UNKNOWN: u8 = 3;

fn main() -> ExitCode {
    let cli = Cli::try_parse().unwrap_or_else(|e| {
        let _ = e.print();
        std::process::exit(if e.use_stderr() { UNKNOWN.into() } else { 0 })
    });
    private::hide_arguments(&client::find_passwords(&Cli::command(), &private::arguments()));
    let failure = if matches!(cli.command, Command::Status { .. }) { UNKNOWN } else { 1 };
    ExitCode::from(run(cli).unwrap_or_else(|why| {
        eprintln!("ringmaster-ctl: {}", console::printable(&why));
        failure
    }))
}

fn run(Cli { server, command, .. }: Cli) -> Result<u8> {
    let open = || Session::open(&server);
    let change =
        |added: &[String], removed: &[String], options| Change { added, removed, options }.run(&mut open()?);
    match &command {
        Command::Status { json } => return status::show(&open()?.survey()?, *json),
        Command::Check { path } => return files::check(path),
        Command::Add { machines, options } => change(machines, &[], options),
        Command::Remove { machines, options } => change(&[], machines, options),
        Command::Replace { old, new, options } => {
            change(std::slice::from_ref(new), std::slice::from_ref(old), options)
        }
        Command::Rebalance { options } => change(&[], &[], options),
        Command::Restart(restart) => change::restart(&mut open()?, restart),
        Command::Backup { folder } => backup::take(&mut open()?, folder),
        Command::Restore { backup, merge } => backup::restore(&mut open()?, backup, *merge),
        Command::Export { backup, file, format } => backup::export(backup, file, (*format).into()),
        Command::Repair { path, to, consent } => files::repair(path, *to, *consent),
    }
    .map(|()| 0)
}
