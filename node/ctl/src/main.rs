//! `ringmaster-ctl`: one command for each job of an operator.
//!
//! - `survey`: asks all nodes of a cluster, and groups them into processes and machines. `status` shows that.
//! - `plan`: the steps from one layout to another, without I/O. `change` carries them out.
//! - `setup`: the settings, users, functions and indexes of the machines.
//! - `backup`: backups, and their restore and export.
//! - `mark`: notes of unfinished work, which the servers keep.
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
mod mark;
mod plan;
mod save;
mod setup;
mod snapshot;
mod status;
mod survey;
mod uri;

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
    let with_uri = |mut cli: Cli| match cli.server.apply_uri() {
        Ok(()) => Ok(cli),
        Err(why) => Err(Cli::command().error(clap::error::ErrorKind::InvalidValue, why)),
    };
    let cli = Cli::try_parse_from(setup::with_options_first(std::env::args_os().collect()))
        .and_then(with_uri)
        .unwrap_or_else(|e| {
            let _ = e.print();
            std::process::exit(if e.use_stderr() { UNKNOWN.into() } else { 0 })
        });
    let arguments = private::arguments();
    let passwords = client::find_passwords(&Cli::command(), &arguments).into_iter().zip(&arguments);
    let passwords = passwords.map(|(at, word)| at.or(uri::find_login(word))).enumerate();
    private::hide_arguments(&Vec::from_iter(
        passwords.map(|(n, at)| at.or(setup::find_secret(&arguments[..=n]))),
    ));
    if cli.json {
        console::begin_json();
    }
    let is_status = matches!(cli.command, Command::Status);
    let code = run(cli).unwrap_or_else(|why| {
        eprintln!("ringmaster-ctl: {}", console::printable(&why));
        console::report("error", why);
        if is_status {
            console::report("state", "unknown");
        }
        if is_status { UNKNOWN } else { 1 }
    });
    console::report("ok", code == 0);
    console::end_json();
    ExitCode::from(code)
}

fn run(Cli { server, command, .. }: Cli) -> Result<u8> {
    let open = || Session::open(&server);
    let change =
        |added: &[String], removed: &[String], options| Change { added, removed, options }.run(&server);
    match &command {
        Command::Status => return status::show(&mut open()?),
        Command::Check { path } => return files::check(path),
        Command::Add { machines, options } => change(machines, &[], options),
        Command::Remove { machines, options } => change(&[], machines, options),
        Command::Replace { old, new, options } => {
            change(std::slice::from_ref(new), std::slice::from_ref(old), options)
        }
        Command::Rebalance { options } => change(&[], &[], options),
        Command::Restart(restart) => change::restart(&mut open()?, restart),
        Command::Setup(command) => setup::run(&mut open()?, command),
        Command::Backup { folder, dry_run } => backup::take(&mut open()?, folder, *dry_run),
        Command::Restore(options) => backup::restore(&mut open()?, options),
        Command::Export { backup, file, format, dry_run } => {
            backup::export(backup, file, (*format).into(), *dry_run)
        }
        Command::Repair { path, to, consent } => files::repair(path, *to, *consent),
    }
    .map(|()| 0)
}
