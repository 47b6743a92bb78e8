//! The command line: the subcommands, and what is said about mistakes. The `///` comments are the help texts.

use std::path::PathBuf;

use clap::error::{ContextKind, ContextValue};
use clap::{Parser, Subcommand};

use crate::options::Options;
use crate::verdict::Limit;

/// A load generator for any server or cluster that speaks the Redis protocol.
#[derive(Debug, Parser)]
#[command(
    name = "ringmaster-bench",
    version = version::FULL,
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
    /// How to wait for sockets. With auto, it is io_uring where that is available, and otherwise epoll.
    #[arg(long, value_enum, default_value = "auto", global = true, help_heading = "Load")]
    pub multiplexing_api: crate::ring::Api,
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
}
