//! What a process has besides its keys: settings, users, function libraries and index definitions.
//!
//! - This file reads them. `compare` finds the machines that differ, and `copy` prepares a new machine.
//! - `settings`, `users` and `libraries` are the commands `config`, `acl` and `function`. Each works out an edit for every
//!   machine, with the server's own code for directives, rules and Lua. `edit` applies and persists the edits.

mod arguments;
mod compare;
mod copy;
mod edit;
mod libraries;
mod settings;
mod users;

use std::collections::BTreeMap;

pub use arguments::{find_secret, with_options_first};
use clap::Subcommand;
use client::{Admin, Value};
pub use compare::differences;
pub use copy::{copy, copy_users};
use serde_json::json;

use crate::Result;
use crate::change::Turn;
use crate::console::{report, some_of};
use crate::survey::{Address, Info, Node, Session, in_parallel};

#[derive(Subcommand)]
pub enum Command {
    /// Show or change directives on all machines.
    #[command(subcommand)]
    Config(settings::Command),
    /// Show or change users on all machines.
    #[command(subcommand)]
    Acl(users::Command),
    /// Show or change function libraries on all machines.
    #[command(subcommand)]
    Function(libraries::Command),
}

impl Command {
    /// Whether it must not run beside another change.
    pub fn is_change(&self) -> bool {
        !matches!(
            self,
            Command::Config(settings::Command::Get { .. })
                | Command::Acl(users::Command::List { .. })
                | Command::Function(libraries::Command::List { .. })
        )
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    /// A setting that decides which data is kept.
    Safeguard,
    Setting,
    User,
    Library,
    Index,
}

/// A command and its arguments.
type Words = Vec<Vec<u8>>;

fn words(words: &[impl AsRef<[u8]>]) -> Words {
    words.iter().map(|word| word.as_ref().to_vec()).collect()
}

fn send(admin: &mut Admin, command: &Words) -> Result<Value> {
    admin.ask(&Vec::from_iter(command.iter().map(Vec::as_slice)))
}

fn bytes(value: &Value) -> Vec<u8> {
    if let Value::Bulk(bytes) = value { bytes.clone() } else { value.text().into_bytes() }
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// The setup of one process. A part has an error while the process is loading, or if the user may not read it.
pub struct Setup {
    pub address: Address,
    info: Info,
    settings: BTreeMap<String, String>,
    users: Result<acl::Users>,
    libraries: Result<libraries::Codes>,
    /// The commands that make the indexes, and then their aliases. An older server gives only their first two words.
    indexes: Result<Vec<Words>>,
}

impl Setup {
    /// Asks the process that has a core at `address`.
    pub fn read(session: &Session, address: &Address) -> Result<Setup> {
        let info = Info::parse(&session.call(address, &["INFO"])?.text());
        Ok(Setup {
            address: address.clone(),
            settings: settings::read(session, address, &info)?,
            users: users::read(session, address),
            libraries: libraries::read(session, address),
            indexes: read_indexes(session, address),
            info,
        })
    }

    /// Empty if the server has no such directive.
    pub fn setting(&self, name: &str) -> &str {
        self.settings.get(name).map_or("", String::as_str)
    }

    pub fn index_names(&self) -> Vec<String> {
        let creations = self.indexes.iter().flatten().filter(|it| it[0].eq_ignore_ascii_case(b"FT.CREATE"));
        creations.map(|command| text(&command[1])).collect()
    }

    /// It has users and settings, but no data.
    fn is_witness(&self) -> bool {
        self.setting("cluster-witness") == "yes"
    }

    fn cores(&self) -> impl Iterator<Item = Address> {
        let first = u64::from(self.address.port).saturating_sub(self.info.number("ringmaster_core"));
        let ports = (first..).take(self.info.number("ringmaster_cores").max(1) as usize);
        ports.map(|port| Address { port: port as u16, ..self.address.clone() })
    }
}

fn read_indexes(session: &Session, address: &Address) -> Result<Vec<Words>> {
    let list = match session.call(address, &["FT._LIST", "DEFINITIONS"]) {
        Err(why) if why.contains("unknown command") => return Ok(Vec::new()),
        Err(why) if why.contains("wrong number") => session.call(address, &["FT._LIST"])?,
        list => list?,
    };
    let command = |item: &Value| match item.items() {
        all @ [_, _, ..] => all.iter().map(bytes).collect(),
        _ => vec![b"FT.CREATE".to_vec(), bytes(item)],
    };
    Ok(list.items().iter().map(command).collect())
}

/// The processes that a command is about.
struct Machines {
    reached: Vec<Setup>,
    /// The others, and why.
    missed: Vec<(String, String)>,
}

impl Machines {
    fn count(&self) -> usize {
        self.reached.len() + self.missed.len()
    }

    /// Prints each name with its value, and with the machines of each value if there are several.
    fn show(&self, field: &str, entries: impl Fn(&Setup) -> Result<compare::Entries>) -> Result<()> {
        let all =
            self.reached.iter().map(|setup| Ok((setup, entries(setup)?))).collect::<Result<Vec<_>>>()?;
        let mut shown = serde_json::Map::new();
        for (name, variants) in compare::variants(&all) {
            let mut rows = Vec::new();
            for (value, machines) in &variants {
                let value = value.map(|value| settings::shown(field == "config", name, value));
                let place =
                    if variants.len() > 1 { format!("  (on {})", some_of(machines)) } else { String::new() };
                say!(
                    "{name} {}{place}",
                    value.map_or("is missing", |it| if it.is_empty() { "\"\"" } else { it })
                );
                rows.push(json!({"value": value, "machines": machines}));
            }
            shown.insert(name.to_owned(), rows.into());
        }
        report(field, shown);
        Ok(())
    }
}

/// Runs `command` on all processes of the deployment.
pub fn run(session: &mut Session, command: &Command) -> Result<()> {
    let survey = session.deployment()?;
    let _turn = command.is_change().then(|| Turn::take(session, &survey)).transpose()?;
    // It may be the source of a migration, which is still in production.
    let is_foreign = |it: &&Node| {
        survey.layout.is_by_process() && it.answers() && it.info.text("ringmaster_version").is_empty()
    };
    let (foreign, processes): (Vec<_>, Vec<_>) = survey.all_first_cores().into_iter().partition(is_foreign);
    foreign
        .iter()
        .for_each(|node| say!("{} is left out, because it is not a Ringmaster server.", node.name()));
    let read = |node: &&Node| {
        let setup = node.silence.clone().map_or_else(|| Setup::read(session, &node.line.address), Err)?;
        match (command, &setup.users, &setup.libraries) {
            (Command::Function(_), ..) if setup.is_witness() => Ok(None),
            (Command::Acl(_), Err(why), _) | (Command::Function(_), _, Err(why)) => Err(why.clone()),
            _ => Ok(Some(setup)),
        }
    };
    let mut machines = Machines { reached: Vec::new(), missed: Vec::new() };
    for (node, setup) in processes.iter().zip(in_parallel(&processes, read)) {
        match setup {
            Ok(setup) => machines.reached.extend(setup),
            Err(why) => machines.missed.push((node.name(), why)),
        }
    }
    report(
        "unreachable",
        machines.missed.iter().map(|(name, why)| json!({"machine": name, "error": why})).collect::<Vec<_>>(),
    );
    match command {
        _ if machines.reached.is_empty() => {}
        Command::Config(command) => settings::run(session, &machines, command)?,
        Command::Acl(command) => users::run(session, &machines, command)?,
        Command::Function(command) => libraries::run(session, &machines, command)?,
    }
    if machines.missed.is_empty() {
        return Ok(());
    }
    let lines = String::from_iter(machines.missed.iter().map(|(name, why)| format!("  {name}: {why}\n")));
    Err(format!("These machines were not reached:\n{lines}Run the same command again when they answer."))
}
