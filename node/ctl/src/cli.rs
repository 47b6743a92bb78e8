//! The command line. The `///` comments are the help texts.

use std::path::PathBuf;

use clap::{ArgAction, Args, Parser, Subcommand, ValueEnum};
use rdb::format::Family;

/// Shows, changes, backs up and restores a Ringmaster cluster, and checks its files.
///
/// A MACHINE is HOST, or HOST:PORT for the process with a core at that port. If a command fails or is interrupted, run it
/// again to finish the job.
#[derive(Parser)]
#[command(name = "ringmaster-ctl", version = version::FULL, disable_help_flag = true, max_term_width = 100)]
pub struct Cli {
    #[command(subcommand)]
    pub command: Command,
    #[command(flatten)]
    pub server: Server,
    /// Print the result as one JSON object, and all other text to standard error.
    #[arg(long, global = true, help_heading = "Options")]
    pub json: bool,
    /// Print help.
    #[arg(long, action = ArgAction::Help, global = true)]
    help: Option<bool>,
}

#[derive(Args)]
#[command(next_help_heading = "Connection")]
pub struct Server {
    /// Host of any node of the cluster.
    #[arg(short = 'h', long, default_value = "127.0.0.1", global = true)]
    pub host: String,
    /// Its port, or its ingress port.
    #[arg(short, long, default_value_t = 6379, global = true)]
    pub port: u16,
    /// redis://[[USER:]PASSWORD@]HOST[:PORT], or rediss:// for TLS.
    #[arg(short, long, global = true)]
    pub uri: Option<String>,
    /// Password.
    #[arg(short = 'a', long, env = "REDISCLI_AUTH", hide_env_values = true, global = true)]
    pub pass: Option<String>,
    /// ACL user.
    #[arg(long, global = true)]
    pub user: Option<String>,
    /// Use TLS.
    #[arg(long, global = true)]
    pub tls: bool,
    /// File with the trusted certificate authorities.
    #[arg(long, global = true)]
    pub cacert: Option<PathBuf>,
    /// Client certificate.
    #[arg(long, global = true)]
    pub cert: Option<PathBuf>,
    /// Its private key, unless that is in the same file.
    #[arg(long, requires = "cert", global = true)]
    pub key: Option<PathBuf>,
    /// The name that the certificates of all nodes have [default: the hostname or address of each].
    #[arg(long, global = true)]
    pub sni: Option<String>,
    /// Accept any certificate.
    #[arg(long, global = true)]
    pub insecure: bool,
    /// Give up after this many seconds without progress.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u32).range(1..), global = true)]
    pub timeout: u32,
}

#[derive(Subcommand)]
pub enum Command {
    /// Show what is wrong, and the machines. Exits with 0 (fine), 1 (warning), 2 (critical) or 3 (unknown).
    Status,
    /// Add machines whose servers run and are empty, and give them their share. Those with 'cluster-layout
    /// replicated' become members of a group.
    Add {
        #[arg(required = true, value_name = "MACHINE")]
        machines: Vec<String>,
        #[command(flatten)]
        options: Layout,
    },
    /// Move everything off these machines and remove them, or remove machines that have failed.
    Remove {
        #[arg(required = true, value_name = "MACHINE")]
        machines: Vec<String>,
        #[command(flatten)]
        options: Layout,
    },
    /// Put an empty machine in the place of one that runs or has failed.
    Replace {
        /// The machine that leaves.
        old: String,
        /// The machine that joins. It may have the same address.
        new: String,
        #[command(flatten)]
        options: Layout,
    },
    /// Spread replicas, masters and slots evenly over the machines.
    Rebalance {
        #[command(flatten)]
        options: Layout,
    },
    /// Restart one process after another, each after its masters have failed over.
    Restart(Restart),
    #[command(flatten)]
    Setup(crate::setup::Command),
    /// Copy all keys and functions into a new folder, with checksums.
    Backup {
        /// The folder.
        folder: PathBuf,
        /// Only check the folder and the masters.
        #[arg(long)]
        dry_run: bool,
    },
    /// Load a backup or an RDB file into an empty cluster of any size.
    Restore(Restore),
    /// Write a backup as one RDB file for a standalone server.
    Export {
        /// The folder of a backup, or an RDB file.
        backup: PathBuf,
        /// The new file.
        file: PathBuf,
        /// The server that will load it. This matters only for hashes with fields that expire.
        #[arg(long = "for", value_enum, default_value = "redis")]
        format: Format,
        /// Only check the backup, and show what the file would have.
        #[arg(long)]
        dry_run: bool,
    },
    /// Check a data directory, a backup, an RDB file or an AOF. Exits with 1 if something is damaged.
    Check {
        /// The directory or file.
        path: PathBuf,
    },
    /// Cut off what is damaged in the files of a stopped server. The originals are kept.
    Repair {
        /// A data directory, an RDB file or an AOF.
        path: PathBuf,
        /// Also cut the AOF back to this second, as Unix time or like 2026-12-24T18:00:00Z. This needs
        /// aof-timestamp-enabled.
        #[arg(long, value_name = "TIME", value_parser = unix_seconds)]
        to: Option<u64>,
        #[command(flatten)]
        consent: Consent,
    },
}

#[derive(Args, Clone, Copy)]
pub struct Consent {
    /// Do not ask.
    #[arg(short, long)]
    pub yes: bool,
    /// Only show the plan.
    #[arg(long, conflicts_with = "yes")]
    pub dry_run: bool,
}

#[derive(Args)]
pub struct Layout {
    /// Replicas for each master [default: cluster-replicas, or else as many as each has now].
    #[arg(long, value_parser = clap::value_parser!(u8).range(..=100))]
    pub replicas: Option<u8>,
    /// Go on although the check finds that the change breaks clients or puts data at risk.
    #[arg(long)]
    pub force: bool,
    #[command(flatten)]
    pub consent: Consent,
}

#[derive(Args)]
pub struct Restore {
    /// The folder of a backup, or an RDB file.
    pub backup: PathBuf,
    /// Also if the cluster has keys. These stay as they are, and only the missing ones are added.
    #[arg(long)]
    pub merge: bool,
    /// Merge although the keys of the backup may not fit into maxmemory.
    #[arg(long)]
    pub force: bool,
    /// Only check the backup and the cluster.
    #[arg(long)]
    pub dry_run: bool,
}

#[derive(Args)]
pub struct Restart {
    /// A shell command that restarts the server at $RINGMASTER_HOST and $RINGMASTER_PORT, such as
    /// 'ssh "$RINGMASTER_HOST" systemctl restart ringmaster'.
    pub command: String,
    /// Restart all processes, also those that an interrupted run has restarted.
    #[arg(long)]
    pub all: bool,
    /// Also restart masters without a replica on another machine. Their slots are down meanwhile, and they have only
    /// what they have saved. This also overrides the check.
    #[arg(long)]
    pub force: bool,
    #[command(flatten)]
    pub consent: Consent,
}

#[derive(Clone, Copy, ValueEnum)]
pub enum Format {
    Redis,
    Valkey,
}

impl From<Format> for Family {
    fn from(format: Format) -> Family {
        match format {
            Format::Redis => Family::Redis,
            Format::Valkey => Family::Valkey,
        }
    }
}

/// A time without a zone is refused, because a wrong guess would cut off hours of writes.
fn unix_seconds(text: &str) -> Result<u64, &'static str> {
    let date = || u64::try_from(text.parse::<jiff::Timestamp>().ok()?.as_second()).ok();
    text.parse().ok().or_else(date).ok_or("give Unix seconds, or a time in UTC such as 2026-12-24T18:00:00Z")
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn the_command_line_is_sound() {
        Cli::command().debug_assert();
    }

    #[test]
    fn a_time_needs_its_zone() {
        let times =
            ["86400", "1970-01-02T00:00:00Z", "1970-01-02 00:00:00"].map(|text| unix_seconds(text).ok());
        assert_eq!(times, [Some(86_400), Some(86_400), None]);
        let times =
            ["1970-01-02T09:00:00+09:00", "1970-01-02T00:00:00.9Z", "1969-12-31T00:00:00Z", "1970-01-02"];
        assert_eq!(times.map(|text| unix_seconds(text).ok()), [Some(86_400), Some(86_400), None, None]);
    }
}
