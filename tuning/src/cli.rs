//! The command line. The `///` comments are the help texts.

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand};

use crate::goal::ServerOptions;
use crate::knobs::{self, Knob};
use crate::size::constants::Kind;
use crate::size::model::KeyGroup;
use crate::size::plan::{DataSpec, Plan};
use crate::units::{parse_bytes, parse_count};

/// Check and tune a host for Ringmaster, and estimate how much memory it needs.
#[derive(Debug, Parser)]
#[command(name = "ringmaster-tune", version = version::FULL, about)]
pub struct Cli {
    /// The subcommand.
    #[command(subcommand)]
    pub command: Command,
}

/// The subcommands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Check the host settings and list recommended changes, most severe first. Exit status: 0 no findings,
    /// 1 recommendations only, 2 critical findings, 64 usage error
    Check {
        /// The server and the settings to check.
        #[command(flatten)]
        target: Target,
        /// Also list the settings that are fine or do not apply to this host
        #[arg(long)]
        all: bool,
        /// Print JSON, including the steps to apply and undo each change
        #[arg(long)]
        json: bool,
    },
    /// Print a shell script that applies the recommended changes, or one that undoes them
    Plan {
        /// The server and the settings to check.
        #[command(flatten)]
        target: Target,
        /// Print the undo script. This works both before and after the changes are applied
        #[arg(long)]
        undo: bool,
        /// Write both scripts to this directory, as apply.sh and undo.sh
        #[arg(long, value_name = "DIR", conflicts_with = "undo")]
        out: Option<PathBuf>,
    },
    /// Apply the recommended changes and verify them. Without --yes, this is a dry run
    Apply {
        /// The server and the settings to check.
        #[command(flatten)]
        target: Target,
        /// Apply the changes (requires root)
        #[arg(long)]
        yes: bool,
        /// Where to write the undo script [default: a new file in /run/ringmaster-tune]
        #[arg(long, value_name = "FILE")]
        undo: Option<PathBuf>,
    },
    /// Estimate the RAM, maxmemory and memlock limit that a host needs, and show the calculation
    Size(Size),
    /// Measure a server's memory overhead and print a file for 'size --constants' (requires root)
    Measure {
        /// The server binary to measure
        #[arg(long, value_name = "BINARY")]
        server: PathBuf,
        /// First port to use. This port, the next four and their cluster bus ports must be free
        #[arg(long, default_value_t = 7600)]
        port: u16,
    },
    /// Print everything that the checks read, as a recording to share, archive or pass to --root
    Record {
        /// The server and the settings to check.
        #[command(flatten)]
        target: Target,
    },
}

/// The server that the host is checked for, and the knobs to check.
#[derive(Debug, Args)]
pub struct Target {
    /// Number of server cores [default: those of a running server with pinned cores, or one per CPU]
    #[arg(long)]
    cores: Option<usize>,
    /// Network interface that clients connect through [default: the interface of the default route]
    #[arg(long, value_name = "NAME")]
    nic: Option<String>,
    /// Port of the first core, which selects the server if several are running [default: 6379]
    #[arg(long)]
    port: Option<u16>,
    /// The server's tcp-backlog
    #[arg(long, default_value_t = 511, value_name = "N")]
    tcp_backlog: u64,
    /// The server's maxclients, per core
    #[arg(long, default_value_t = 10_000, value_name = "N")]
    maxclients: u64,
    /// Memory requirements to check the host against, as written by 'size --json'
    #[arg(long, value_name = "FILE")]
    memory_plan: Option<PathBuf>,
    /// Check another host, given as a directory with its /proc and /sys or as a file written by 'record'
    #[arg(long, default_value = "/", value_name = "PATH")]
    pub root: PathBuf,
    /// Include only these settings. Risky settings are changed only if they are named here
    #[arg(long, value_delimiter = ',', value_parser = knob_name(), value_name = "KNOB,...")]
    pub only: Vec<String>,
    /// Exclude these settings
    #[arg(long, value_delimiter = ',', value_parser = knob_name(), value_name = "KNOB,...")]
    skip: Vec<String>,
}

fn knob_name() -> clap::builder::PossibleValuesParser {
    knobs::ALL.iter().map(|knob| knob.name).collect::<Vec<_>>().into()
}

impl Target {
    /// The server as described by the options.
    ///
    /// # Errors
    /// The memory plan cannot be read.
    pub fn wish(&self) -> Result<ServerOptions, String> {
        let plan = self.memory_plan.as_deref().map(Plan::open).transpose()?;
        Ok(ServerOptions {
            cores: self.cores,
            nic: self.nic.clone(),
            port: self.port,
            backlog: self.tcp_backlog,
            maxclients: self.maxclients,
            plan,
        })
    }

    /// The selected knobs.
    pub fn knobs(&self) -> impl Iterator<Item = &'static Knob> + '_ {
        let named = |list: &[String], knob: &Knob| list.iter().any(|name| name == knob.name);
        knobs::ALL
            .iter()
            .filter(move |knob| (self.only.is_empty() || named(&self.only, knob)) && !named(&self.skip, knob))
    }
}

/// The data set and the hosts that store it.
#[derive(Debug, Args)]
pub struct Size {
    /// Total number of keys, not counting replicas, such as 100M
    #[arg(long, value_parser = parse_count)]
    keys: u64,
    /// Data type of the keys
    #[arg(long, value_enum, default_value_t = Kind::String, value_name = "TYPE")]
    r#type: Kind,
    /// Size of a key name
    #[arg(long, default_value = "16", value_parser = parse_bytes, value_name = "BYTES")]
    key_size: u64,
    /// Size of a value, set member or list element
    #[arg(long, default_value = "64", value_parser = parse_bytes, value_name = "BYTES")]
    value_size: u64,
    /// Size of a hash field name
    #[arg(long, default_value = "16", value_parser = parse_bytes, value_name = "BYTES")]
    field_size: u64,
    /// Number of fields, members or elements per key
    #[arg(long, default_value = "10", value_parser = parse_count, value_name = "N")]
    elements: u64,
    /// Another group of keys, such as 'hash keys=1M key-size=20 elements=8 field-size=10 value-size=30'. Can be repeated
    #[arg(long, value_parser = parse_sort, value_name = "KEYS")]
    and: Vec<(KeyGroup, u64)>,
    /// Number of hosts
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    hosts: u64,
    /// Number of replicas per master
    #[arg(long, default_value_t = 0)]
    replicas: u64,
    /// Number of server cores per host
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
    cores: u64,
    /// Number of databases over which the keys are spread, at most
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u64).range(1..=65_536))]
    databases: u64,
    /// Number of clients per host
    #[arg(long, default_value = "1000", value_parser = parse_count)]
    clients: u64,
    /// Buffer memory per client, for long pipelines and large replies
    #[arg(long, default_value = "16k", value_parser = parse_bytes, value_name = "BYTES")]
    client_buffer: u64,
    /// The server's repl-backlog-size, per core
    #[arg(long, default_value = "10mb", value_parser = parse_bytes, value_name = "BYTES")]
    backlog: u64,
    /// Headroom for growth, in percent
    #[arg(long, default_value_t = 20, value_parser = |text: &str| parse_count(text.trim_end_matches('%')), value_name = "PERCENT")]
    growth: u64,
    /// Use this output of 'measure' instead of the built-in measurements
    #[arg(long, value_name = "FILE")]
    pub constants: Option<PathBuf>,
    /// Print JSON, for 'check --memory-plan'
    #[arg(long)]
    pub json: bool,
}

impl Size {
    /// The data set and its environment.
    pub fn demand(&self) -> DataSpec {
        let first = sort(self.r#type, self.key_size, self.elements, self.field_size, self.value_size);
        let mut sorts = vec![(first, self.keys)];
        sorts.extend(&self.and);
        DataSpec {
            sorts,
            hosts: self.hosts,
            replicas: self.replicas,
            cores: self.cores,
            databases: self.databases,
            clients: self.clients,
            client_buffer: self.client_buffer,
            backlog: self.backlog,
            growth: self.growth,
        }
    }
}

/// Strings have one element, and only hashes have field names.
fn sort(kind: Kind, key: u64, elements: u64, field: u64, value: u64) -> KeyGroup {
    KeyGroup {
        kind,
        key,
        elements: if kind == Kind::String { 1 } else { elements },
        value,
        field: if kind == Kind::Hash { field } else { 0 },
    }
}

fn parse_sort(text: &str) -> Result<(KeyGroup, u64), String> {
    let mut words = text.split_whitespace();
    let kind = words.next().unwrap_or_default();
    let kind =
        <Kind as clap::ValueEnum>::from_str(kind, true).map_err(|_| format!("unknown data type {kind:?}"))?;
    let (mut keys, mut key, mut elements, mut field, mut value) = (None, 16, 10, 16, 64);
    for word in words {
        match word.split_once('=') {
            Some(("keys", count)) => keys = Some(parse_count(count)?),
            Some(("elements", count)) => elements = parse_count(count)?,
            Some(("key-size", size)) => key = parse_bytes(size)?,
            Some(("field-size", size)) => field = parse_bytes(size)?,
            Some(("value-size", size)) => value = parse_bytes(size)?,
            _ => {
                return Err(format!(
                    "{word:?}: expected keys=, key-size=, elements=, field-size= or value-size="
                ));
            }
        }
    }
    Ok((sort(kind, key, elements, field, value), keys.ok_or("keys= is missing")?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_options_are_consistent() {
        use clap::CommandFactory;
        Cli::command().debug_assert();
    }

    #[test]
    fn more_keys() {
        let want = KeyGroup { kind: Kind::Hash, key: 20, elements: 8, value: 30, field: 16 };
        assert_eq!(parse_sort("hash keys=1M key-size=20 elements=8 value-size=30"), Ok((want, 1_000_000)));
        let want = KeyGroup { kind: Kind::String, key: 16, elements: 1, value: 64, field: 0 };
        assert_eq!(parse_sort("string keys=5"), Ok((want, 5)));
        assert!(
            parse_sort("tree keys=5").is_err()
                && parse_sort("set").is_err()
                && parse_sort("set keys=1 x").is_err()
        );
    }
}
