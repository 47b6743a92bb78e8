//! The options of a benchmark, with their defaults. The `///` comments are the help texts.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

use crate::engine::schedule::Arrivals;
use crate::parse::{duration, rate, speed, within};
use crate::slo::Slo;
use crate::target::ClusterMode;
use crate::verdict::Limit;
use crate::workload::sizes::Sizes;

/// The target, workload, load and output of a benchmark.
#[derive(Debug, Args)]
pub struct Options {
    /// Server hostname or IP address.
    #[arg(short = 'h', long, default_value = "127.0.0.1", help_heading = "Target")]
    pub host: String,
    /// Server port.
    #[arg(short, long, default_value_t = 6379, help_heading = "Target")]
    pub port: u16,
    /// ACL username.
    #[arg(long, requires = "password", help_heading = "Target")]
    pub user: Option<String>,
    /// Password. Prefer the environment variable, which other users cannot see.
    #[arg(
        short = 'a',
        long,
        env = "RINGMASTER_BENCH_PASSWORD",
        hide_env_values = true,
        help_heading = "Target"
    )]
    pub password: Option<String>,
    /// Connect with TLS.
    #[arg(long, help_heading = "Target")]
    pub tls: bool,
    /// CA certificates to verify the server with (PEM).
    #[arg(long, requires = "tls", help_heading = "Target")]
    pub cacert: Option<PathBuf>,
    /// Client certificate to authenticate with (PEM).
    #[arg(long, requires_all = ["tls", "key"], help_heading = "Target")]
    pub cert: Option<PathBuf>,
    /// Private key of the client certificate (PEM).
    #[arg(long, requires = "cert", help_heading = "Target")]
    pub key: Option<PathBuf>,
    /// Server name to verify in the certificate, if it differs from the address.
    #[arg(long, requires = "tls", help_heading = "Target")]
    pub sni: Option<String>,
    /// Skip verification of the server's certificate.
    #[arg(long, requires = "tls", conflicts_with = "cacert", help_heading = "Target")]
    pub insecure: bool,
    /// RESP protocol version.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u8).range(2..=3), help_heading = "Target")]
    pub resp: u8,
    /// Cluster mode: send each request to the node that owns its slot.
    #[arg(long, value_enum, default_value_t = ClusterMode::Auto, num_args = 0..=1, default_missing_value = "yes", help_heading = "Target")]
    pub cluster: ClusterMode,

    /// A built-in workload (see `workloads`), a TOML file, or a list of tests such as set,get.
    #[arg(short = 't', long, conflicts_with = "command", help_heading = "Workload")]
    pub workload: Option<String>,
    /// Command to send, e.g. 'SET __key__ __data__'. Repeat the option for a mix, with optional weights:
    /// '9: GET __key__'.
    #[arg(long, help_heading = "Workload")]
    pub command: Vec<String>,
    /// Replay a file written by --record or `redis-cli monitor`, or a file with one command per line.
    #[arg(long, conflicts_with_all = ["workload", "command", "requests", "preload", "verify", "find_slo"], help_heading = "Workload")]
    pub replay: Option<PathBuf>,
    /// Speed of --replay relative to the recording, e.g. 2 or 0.5. With max, each command is sent as soon as the
    /// previous reply arrives.
    #[arg(long, value_parser = speed, requires = "replay", conflicts_with = "rate", help_heading = "Workload")]
    pub speed: Option<f64>,
    /// Number of keys.
    #[arg(short = 'r', long, value_parser = clap::value_parser!(u64).range(1..), help_heading = "Workload")]
    pub keys: Option<u64>,
    /// Prefix of every key.
    #[arg(long, help_heading = "Workload")]
    pub key_prefix: Option<String>,
    /// Key size in bytes: 16, 16-32, or 16:80,32:20 (size:weight).
    #[arg(long, help_heading = "Workload")]
    pub key_size: Option<Sizes>,
    /// Number of hash tags to spread the keys over.
    #[arg(long, help_heading = "Workload")]
    pub tags: Option<u64>,
    /// Distribution of requests over keys: uniform, zipf:0.99, gaussian:0.1, sequential, hotslot:0.5.
    #[arg(long, help_heading = "Workload")]
    pub distribution: Option<String>,
    /// Value size in bytes, in the same formats as --key-size.
    #[arg(short = 'd', long, help_heading = "Workload")]
    pub size: Option<Sizes>,
    /// Value of __ttl__ in seconds, e.g. 60 or 60-3600.
    #[arg(long, help_heading = "Workload")]
    pub expiry: Option<Sizes>,
    /// Fraction of reads to send to replicas, from 0 to 1.
    #[arg(long, help_heading = "Workload")]
    pub replica_share: Option<f64>,

    /// Number of generator threads.
    #[arg(long, default_value_t = 1, value_parser = within::<1, 1024>, help_heading = "Load")]
    pub threads: usize,
    /// Total number of connections. Each thread opens at least one to each node.
    #[arg(short = 'c', long, default_value_t = 50, value_parser = within::<1, 1_000_000>, help_heading = "Load")]
    pub connections: usize,
    /// Pipeline depth: the number of requests that a connection sends before it waits for replies.
    #[arg(short = 'P', long, default_value_t = 1, value_parser = within::<1, 65_536>, help_heading = "Load")]
    pub pipeline: usize,
    /// Total number of requests.
    #[arg(short = 'n', long, value_parser = clap::value_parser!(u64).range(1..), help_heading = "Load")]
    pub requests: Option<u64>,
    /// Duration of the run, e.g. 10s, 500ms or 2m. [default: 10s, unless --requests is given]
    #[arg(short = 'D', long, value_parser = duration, help_heading = "Load")]
    pub duration: Option<Duration>,
    /// Number of runs. `compare` needs at least four to distinguish a difference from noise.
    #[arg(long, default_value_t = 1, value_parser = within::<1, 1000>, conflicts_with_all = ["find_slo", "verify"], help_heading = "Load")]
    pub repeat: usize,
    /// Warm-up time in seconds, which is excluded from the results.
    #[arg(long, default_value_t = 0, value_parser = within::<0, 86_400>, help_heading = "Load")]
    pub warmup: usize,
    /// Open loop: send this many requests per second, regardless of how fast the server replies.
    #[arg(long, value_parser = rate, help_heading = "Load")]
    pub rate: Option<f64>,
    /// Distribution of the requests of --rate over time.
    #[arg(long, value_enum, default_value_t = Arrivals::Even, help_heading = "Load")]
    pub arrivals: Arrivals,
    /// Find the highest rate that meets this latency target, e.g. p99=1ms. Each trial lasts --duration (default: 5s).
    #[arg(long, conflicts_with_all = ["rate", "requests", "verify"], help_heading = "Load")]
    pub find_slo: Option<Slo>,
    /// Write every key before the run, with the workload's `preload` commands or else SET __key__ __data__.
    #[arg(long, help_heading = "Load")]
    pub preload: bool,
    /// Write verifiable values, and count those that are lost, stale or corrupt.
    #[arg(long, conflicts_with_all = ["workload", "command"], help_heading = "Load")]
    pub verify: bool,
    /// With --verify: follow each write with WAIT for this many replicas.
    #[arg(long, default_value_t = 0, requires = "verify", help_heading = "Load")]
    pub wait: u32,
    /// With --wait: the timeout of each WAIT command.
    #[arg(long, default_value = "50ms", value_parser = duration, help_heading = "Load")]
    pub wait_limit: Duration,
    /// With --verify: the percentage of requests that are reads.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(0..=99), requires = "verify", help_heading = "Load")]
    pub reads: u32,
    /// Maximum time to wait for a reply.
    #[arg(long, default_value = "5s", value_parser = duration, help_heading = "Load")]
    pub timeout: Duration,
    /// Random seed. The same seed generates the same requests.
    #[arg(long, default_value_t = 1, help_heading = "Load")]
    pub seed: u64,
    /// CPUs to pin the threads to, e.g. 2,3.
    #[arg(long, value_delimiter = ',', help_heading = "Load")]
    pub cpus: Vec<usize>,

    /// Generate no load, but record the server's traffic for --duration (default: 60s) in a file for --replay.
    #[arg(long, conflicts_with_all = ["replay", "draft"], help_heading = "Output")]
    pub record: Option<PathBuf>,
    /// Generate no load, but derive a workload file from the server's command statistics and keys.
    #[arg(long, help_heading = "Output")]
    pub draft: Option<PathBuf>,
    /// Number of other generators to coordinate. Start them with the same load options and --join.
    #[arg(long, value_parser = within::<1, 1000>, requires = "listen", conflicts_with_all = ["verify", "replay"], help_heading = "Several machines")]
    pub others: Option<usize>,
    /// With --others: the address to listen on, e.g. 10.0.0.1:7700. It has no authentication, so use a trusted network.
    #[arg(long, requires = "others", help_heading = "Several machines")]
    pub listen: Option<String>,
    /// Join the generator that listens on this address. That generator reports the combined result.
    #[arg(long, conflicts_with_all = ["others", "verify", "replay"], help_heading = "Several machines")]
    pub join: Option<String>,

    /// Exit with status 2 if the result meets this condition, e.g. 'errors>0.1%', 'p99>5ms' or 'throughput<10k'. Can
    /// be repeated. [default: errors>5%]
    #[arg(long, help_heading = "Output")]
    pub fail_if: Vec<Limit>,
    /// Write the result as JSON, for `compare`. Use - for standard output, here and in the options below.
    #[arg(long, help_heading = "Output")]
    pub json: Option<PathBuf>,
    /// Write the timeline as CSV.
    #[arg(long, num_args = 0..=1, default_missing_value = "-", help_heading = "Output")]
    pub csv: Option<PathBuf>,
    /// Write an HdrHistogram interval log.
    #[arg(long, help_heading = "Output")]
    pub hdr: Option<PathBuf>,
    /// Write a self-contained HTML report with charts.
    #[arg(long, help_heading = "Output")]
    pub html: Option<PathBuf>,
    /// Do not show progress.
    #[arg(short, long, help_heading = "Output")]
    pub quiet: bool,
    /// Exit when standard input is closed. `scale` starts its generator with this option.
    #[arg(long, hide = true)]
    pub end_with_stdin: bool,
}
