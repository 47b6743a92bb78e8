//! The command line: all options with their descriptions and defaults. The `///` comments are the help texts.

use std::path::PathBuf;
use std::time::Duration;

use clap::error::{ContextKind, ContextValue};
use clap::{Args, Parser, Subcommand};

use crate::engine::schedule::Arrivals;
use crate::slo::Slo;
use crate::target::ClusterMode;
use crate::verdict::Limit;
use crate::workload::sizes::Sizes;

/// A load generator for any server or cluster that speaks the Redis protocol.
#[derive(Debug, Parser)]
#[command(
    name = "ringmaster-bench",
    version,
    disable_help_flag = true,
    max_term_width = 80,
    args_conflicts_with_subcommands = true
)]
pub struct Cli {
    /// The subcommand. Without one, the program runs a benchmark.
    #[command(subcommand)]
    pub task: Option<Task>,
    /// The options of the benchmark.
    #[command(flatten)]
    pub options: Options,
    /// Print help.
    #[arg(long, action = clap::ArgAction::Help, global = true)]
    help: Option<bool>,
}

/// The subcommands.
#[derive(Debug, Subcommand)]
pub enum Task {
    /// Compare --json results: show each ratio B/A, its range, and whether it is significant.
    Compare {
        /// Result files, alternating between baseline and candidate: A.json B.json [A2.json B2.json ...].
        #[arg(required = true, num_args = 2..)]
        files: Vec<PathBuf>,
        /// Exit with status 2 if B meets this condition, e.g. errors>0.1%, p99>5ms, or p99>+10% relative to A.
        #[arg(long)]
        fail_if: Vec<Limit>,
        /// Write an HTML report with both sides in the same charts. Use - for standard output.
        #[arg(long)]
        html: Option<PathBuf>,
    },
    /// Start Ringmaster on 1, 2, 4, ... cores and compare it with Redis or Valkey on the same CPUs.
    Scale(Box<crate::scale::Options>),
    /// List the built-in workloads, or print one as a template for your own.
    Workloads {
        /// The workload to print.
        name: Option<String>,
    },
}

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

/// The message of a command line error, without the usage text that clap adds.
pub fn one_line(error: &clap::Error) -> String {
    let text = error.to_string();
    let is_usage = |line: &&str| line.starts_with("Usage:") || line.starts_with("For more");
    let words = text.lines().map(str::trim).take_while(|line| !is_usage(line));
    let line = words.filter(|line| !line.is_empty()).collect::<Vec<_>>().join(" ");
    line.strip_prefix("error: ").unwrap_or(&line).to_string()
}

/// Options of redis-benchmark, each with a hint on what to do instead.
const HABITS: [(&str, &str); 8] = [
    ("-u", "use -h, -p, --user and -a"),
    ("-3", "use --resp 3"),
    ("-l", "use -D 24h or --repeat"),
    ("-e", "errors are always shown"),
    ("-k", "connections are always kept open"),
    ("-s", "use -h and -p, because Unix sockets are not available"),
    ("-I", "use -c with a low --rate, because idle connections alone measure nothing"),
    ("--dbnum", "only database 0 is available"),
];

/// A hint for users of redis-benchmark, if the error is caused by one of its options.
pub fn habit(error: &clap::Error, arguments: &[String]) -> Option<String> {
    let wrong = [ContextKind::InvalidSubcommand, ContextKind::InvalidArg].map(|kind| error.get(kind));
    let Some(ContextValue::String(wrong)) = wrong.into_iter().flatten().next() else { return None };
    if let Some((_, hint)) = HABITS.iter().find(|(flag, _)| flag == wrong) {
        return Some(format!("{wrong} is not supported: {hint}"));
    }
    let at = arguments.iter().position(|argument| argument == wrong).filter(|_| !wrong.starts_with('-'))?;
    let quoted = |word: &String| if word.contains(' ') { format!("\"{word}\"") } else { word.clone() };
    let command: Vec<String> = arguments[at..].iter().map(quoted).collect();
    Some(format!("to send a command, use --command '{}'", command.join(" ")))
}

/// Parses an integer from `LOW` to `HIGH`.
pub fn within<const LOW: usize, const HIGH: usize>(text: &str) -> Result<usize, String> {
    let number = text.parse::<usize>().ok().filter(|n| (LOW..=HIGH).contains(n));
    number.ok_or_else(|| format!("expected a number from {LOW} to {HIGH}"))
}

/// Parses `10s`, `500ms`, `2m` or `1h`. A plain number means seconds.
pub fn duration(text: &str) -> Result<Duration, String> {
    let digits = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let factor = match &text[digits.len()..] {
        "us" => 1e-6,
        "ms" => 1e-3,
        "s" | "" => 1.0,
        "m" => 60.0,
        "h" => 3600.0,
        _ => 0.0,
    };
    let seconds = digits.parse::<f64>().unwrap_or(0.0) * factor;
    let usable = seconds > 0.0 && seconds <= 30.0 * 86_400.0;
    if usable {
        Ok(Duration::from_secs_f64(seconds))
    } else {
        Err("expected a duration such as 10s, 500ms or 2m".into())
    }
}

/// Parses a positive factor, or `max`.
fn speed(text: &str) -> Result<f64, String> {
    let speed =
        if text == "max" { Some(f64::INFINITY) } else { text.parse().ok().filter(|s: &f64| s.is_finite()) };
    speed.filter(|speed| *speed > 0.0).ok_or_else(|| "expected a factor such as 2 or 0.5, or max".into())
}

/// Parses a positive rate. The suffixes `k` and `m` mean thousands and millions.
pub fn rate(text: &str) -> Result<f64, String> {
    let lower = text.to_ascii_lowercase();
    let (digits, factor) = match lower.as_bytes().last() {
        Some(b'k') => (&lower[..lower.len() - 1], 1e3),
        Some(b'm') => (&lower[..lower.len() - 1], 1e6),
        _ => (&lower[..], 1.0),
    };
    let rate = digits.parse::<f64>().unwrap_or(0.0) * factor;
    if rate > 0.0 && rate <= 1e9 {
        Ok(rate)
    } else {
        Err("a rate is a number of requests per second, such as 20000, 20k or 1.5m".into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory;

    #[test]
    fn the_command_line_is_sound() {
        Cli::command().debug_assert();
    }

    #[test]
    fn mistakes_take_one_line() {
        for (words, expected) in [
            (vec!["--rate", "x"], "invalid value 'x' for '--rate <RATE>'"),
            (vec!["compare"], "<FILES>"),
            (vec!["--wait", "1"], "--verify"),
            (vec!["--nonsense"], "unexpected argument '--nonsense'"),
        ] {
            let line = one_line(&Cli::try_parse_from([vec!["x"], words].concat()).unwrap_err());
            assert!(line.contains(expected) && !line.contains('\n'), "{line}");
        }
    }

    #[test]
    fn habits_of_redis_benchmark_are_understood_or_named() {
        let parse = |line: &str| {
            let words: Vec<String> = line.split(' ').map(String::from).collect();
            let parsed = Cli::try_parse_from([&["x".to_string()], &words[..]].concat());
            parsed.map_err(|e| habit(&e, &words).unwrap_or_else(|| one_line(&e)))
        };
        for line in [
            "-h 127.0.0.1 -p 7 -c 9 -n 9 -P 9 -r 9 -d 9 -q -t set,get",
            "--cluster -t set",
            "--cluster",
            "--csv -n 9",
        ] {
            assert!(parse(line).is_ok(), "{line}: {:?}", parse(line).err());
        }
        let named = |line: &str| parse(line).err().unwrap();
        assert_eq!(
            named("-n 9 SET key:__rand_int__ x"),
            "to send a command, use --command 'SET key:__rand_int__ x'"
        );
        assert!(named("-n 9 -3").contains("--resp 3"), "{}", named("-n 9 -3"));
    }

    #[test]
    fn durations_and_rates() {
        assert_eq!(duration("1.5s"), Ok(Duration::from_millis(1500)));
        assert_eq!(duration("250ms"), Ok(Duration::from_millis(250)));
        assert_eq!(duration("3"), Ok(Duration::from_secs(3)));
        assert_eq!((rate("20k"), rate("1.5m"), rate("7")), (Ok(20e3), Ok(1.5e6), Ok(7.0)));
        for wrong in ["", "x", "5y", "-1s", "nan", "0"] {
            assert!(duration(wrong).is_err() && rate(wrong).is_err(), "{wrong}");
        }
    }
}
