//! `config`, and which directives should be the same on all machines.

use clap::Subcommand;
use config::{Config, Row, SetContext};

use super::compare::Entries;
use super::edit::{self, Edit, Options};
use super::{Machines, Setup, Subject, users, words};
use crate::console::unchanged;
use crate::survey::{Address, Info, Node, Session};
use crate::{Result, save};

#[derive(Subcommand)]
pub enum Command {
    /// Show directives, and the machines on which they differ.
    #[command(alias = "show")]
    Get {
        /// Names, or patterns such as 'maxmemory*'.
        #[arg(default_value = "*")]
        patterns: Vec<String>,
    },
    /// Set directives, and rewrite the configuration files.
    Set {
        /// A name and its value, and so on.
        #[arg(required = true, allow_negative_numbers = true, value_name = "NAME VALUE")]
        pairs: Vec<String>,
        #[command(flatten)]
        options: Options,
    },
}

const SAFEGUARDS: &[&str] = &[
    "appendonly",
    "appendfsync",
    "synchronous-replication",
    "synchronous-replication-cross-slot",
    "min-replicas-to-write",
    "databases",
    "cluster-databases",
    "maxmemory-policy",
];

/// Other directives by which an application could tell the machines apart. Sizes, paths and tuning follow the hardware.
const BEHAVIOR: &[&str] = &[
    "save",
    "stop-writes-on-bgsave-error",
    "min-replicas-max-lag",
    "notify-keyspace-events",
    "timeout",
    "proto-max-bulk-len",
    "busy-reply-threshold",
    "acl-pubsub-default",
    "ingress-standalone",
    "ingress-split-commands",
    "ingress-parallel-scripts",
    "cluster-node-timeout",
    "cluster-require-full-coverage",
    "cluster-allow-reads-when-down",
    "cluster-preferred-endpoint-type",
    "tls-cluster",
    "tls-replication",
    "tls-auth-clients",
];

/// `None` if machines may differ in this directive.
pub fn subject_of(name: &str) -> Option<Subject> {
    (SAFEGUARDS.contains(&name).then_some(Subject::Safeguard))
        .or(BEHAVIOR.contains(&name).then_some(Subject::Setting))
}

/// Whether one value for all machines would give them the same address, or cut them off.
fn is_address(name: &str) -> bool {
    name.contains("-announce-") || ["port", "tls-port", "bind", "bind-source-addr"].contains(&name)
}

/// The value as it may be printed.
pub fn shown<'a>(is_setting: bool, name: &str, value: &'a str) -> &'a str {
    let is_secret = is_setting && config::is_secret(name.as_bytes()) == Some(true);
    if is_secret && !value.is_empty() { "(hidden)" } else { value }
}

fn rows() -> impl Iterator<Item = &'static Row> {
    config::GROUPS.iter().flat_map(|(_, rows)| rows.iter())
}

fn main_name(name: &str) -> Option<&'static str> {
    rows().find(|row| row.is_called(name)).map(|row| row.name)
}

/// All directives, by their main names.
pub fn read(session: &Session, address: &Address, info: &Info) -> Result<Entries> {
    let get = |address: &Address, names: &[&str]| -> Result<Entries> {
        let reply = session.call(address, &[&["CONFIG", "GET"], names].concat())?;
        Ok(reply.items().as_chunks::<2>().0.iter().map(|pair| (pair[0].text(), pair[1].text())).collect())
    };
    let mut settings = get(address, &Vec::from_iter(rows().map(|row| row.name)))?;
    // The port of a core shows `cluster-databases` under this name.
    settings.remove("databases");
    if let Some(ingress) = session.ingress_of(address, info) {
        settings.extend(get(&ingress, &["databases"]).unwrap_or_default());
    }
    Ok(settings)
}

pub(super) fn run(session: &mut Session, machines: &Machines, command: &Command) -> Result<()> {
    match command {
        Command::Get { patterns } => {
            let mut names = Vec::new();
            for pattern in patterns {
                let found = Config::default().get(&[pattern.as_bytes()]);
                if found.is_empty() {
                    return Err(format!("No directive matches '{pattern}'."));
                }
                names.extend(found.iter().filter_map(|(name, _)| main_name(name)));
            }
            machines.show("config", |setup| {
                Ok(setup
                    .settings
                    .clone()
                    .into_iter()
                    .filter(|(name, _)| names.contains(&&name[..]))
                    .collect())
            })
        }
        Command::Set { pairs, options } => {
            let pairs = parse(pairs, machines).map_err(unchanged)?;
            if edit::apply(session, machines, *options, |setup| plan(session, machines, setup, &pairs))? {
                // A new AOF protects nothing until it is complete. After a new password, the tool cannot ask.
                let sets = |wanted| pairs.iter().any(|(name, _)| *name == wanted);
                if sets("appendonly") && !sets("requirepass") {
                    save::masters_where(session, Node::answers)?;
                }
                edit::say_done(machines);
            }
            Ok(())
        }
    }
}

fn parse<'a>(pairs: &'a [String], machines: &Machines) -> Result<Vec<(&'static str, &'a str)>> {
    let pair = |pair: &'a [String]| match (main_name(&pair[0]), pair.get(1)) {
        (None, _) => Err(format!("There is no directive '{}'. A value with spaces needs quotes.", pair[0])),
        (Some(name), None) => Err(format!("{name} needs a value.")),
        (Some(name), _) if is_address(name) && machines.count() > 1 => {
            Err(format!("Each machine needs its own {name}. Set it there with CONFIG SET."))
        }
        (Some(name), Some(value)) => Ok((name, value.as_str())),
    };
    pairs.chunks(2).map(pair).collect()
}

/// The configuration of a machine after CONFIG SET with these `pairs`.
fn changed_config(setup: &Setup, pairs: &[(&str, &str)]) -> Result<Config> {
    let set = |config: &Config, pairs: &[(&str, &str)]| {
        let pairs = Vec::from_iter(pairs.iter().map(|(name, value)| (name.as_bytes(), value.as_bytes())));
        let context = SetContext {
            protected_allowed: setup.setting("enable-protected-configs") != "no",
            loading: false,
        };
        config.set(&pairs, context).map(|change| change.config).map_err(|error| error.to_string())
    };
    // What cannot be set keeps its default.
    let adopt = |config, name| set(&config, &[(name, setup.setting(name))]).unwrap_or(config);
    set(&rows().map(|row| row.name).fold(Config::default(), adopt), pairs)
}

fn plan(session: &Session, machines: &Machines, setup: &Setup, pairs: &[(&str, &str)]) -> Result<Edit> {
    let config = changed_config(setup, pairs)?;
    let (mut edit, mut set, mut undo) = (Edit::default(), vec!["CONFIG", "SET"], vec!["CONFIG", "SET"]);
    for (name, value) in pairs {
        let old = setup.settings.get(*name).ok_or_else(|| format!("This server has no directive {name}."))?;
        for (_, new) in config.get(&[name.as_bytes()]).iter().filter(|(_, new)| new != old) {
            edit.summary.push(format!(
                "{name} from '{}' to '{}'",
                shown(true, name, old),
                shown(true, name, new)
            ));
        }
        // Also with the same value, which reloads a certificate.
        set.extend([name, value]);
        undo.extend([*name, old]);
    }
    edit.steps.push((words(&set), words(&undo)));
    edit.saves.extend(rewrite_command(setup));
    edit.harm.extend(harm_to_data(session, setup, &config)?);
    let wanted = config.replication.min_replicas_to_write as usize;
    if pairs.iter().any(|(name, _)| *name == "min-replicas-to-write") && wanted >= machines.count() {
        edit.harm.push(format!("There are too few machines for {wanted} replicas, so writes would fail."));
    }
    let mut users = setup.users.clone().unwrap_or_default();
    if let Some((_, password)) = pairs.iter().find(|(name, _)| *name == "requirepass") {
        users.set_default_password(password.as_bytes());
        edit.saves.extend(users::save_command(setup));
        edit.saves.dedup();
    }
    edit.harm.extend(users::harm_to_replicas(machines, setup, &users, pairs));
    Ok(edit)
}

pub fn rewrite_command(setup: &Setup) -> Option<super::Words> {
    (!setup.info.text("config_file").is_empty()).then(|| words(&["CONFIG", "REWRITE"]))
}

fn harm_to_data(session: &Session, setup: &Setup, new: &Config) -> Result<Option<String>> {
    let old = changed_config(setup, &[])?;
    let persists = |config: &Config| config.persistence.appendonly || !config.persistence.save.is_empty();
    if persists(&old) && !persists(new) {
        return Ok(Some(
            "It would have neither an AOF nor save points, so a restart would lose its keys.".to_owned(),
        ));
    }
    let limit = new.limits.maxmemory;
    if limit == 0 || (1..=limit).contains(&old.limits.maxmemory) {
        return Ok(None);
    }
    let of_core =
        |core| Ok(Info::parse(&session.call(&core, &["INFO", "memory"])?.text()).number("used_memory"));
    let used = setup.cores().map(of_core).sum::<Result<u64>>()?;
    Ok((used > limit)
        .then(|| format!("It uses {used} bytes, so this maxmemory would evict keys or refuse writes.")))
}
