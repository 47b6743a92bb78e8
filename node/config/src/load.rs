//! Loads the configuration from the command line and files.
//!
//! The order of precedence is that of Redis: the file, then standard input (`-`), then the options; later values win.
//! Each option is parsed as a line (`--port 6380` is the line `port "6380"`). An `include` is processed where it
//! occurs. The first invalid line stops the startup with an error message in Redis's format, which tools can parse.

use super::Config;
use super::directives::{self, newer};
use super::files::{Files, reason};
use super::hint;
use super::kind::{Kind, Source};
use super::row::{Effect, Row};
use super::value::{AclPubsubDefault, Value};
use acl::{Defaults, Users};
use commands::table::Names;
use std::collections::HashSet;
use std::fmt;
use std::net::IpAddr;
use std::path::PathBuf;

/// The deepest nesting of `include`.
const INCLUDE_DEPTH_MAX: usize = 16;
/// The most files read at startup. It stops files that include each other.
const FILES_MAX: usize = 1024;
/// Directives of old Redis versions that Redis accepts and ignores.
const IGNORED: [&str; 3] = ["list-max-ziplist-entries", "list-max-ziplist-value", "lua-replicate-commands"];

/// A loaded configuration.
#[derive(Debug)]
pub struct Loaded {
    /// The configuration.
    pub config: Config,
    /// The file named on the command line, which CONFIG REWRITE updates. A relative path is relative to the working
    /// directory at startup.
    pub file: Option<PathBuf>,
    /// The users defined by `requirepass` and the `user` lines.
    pub users: Users,
    /// Whether there are `user` lines.
    pub has_user_lines: bool,
    /// The names of the commands, after `rename-command`.
    pub command_names: Names,
    /// Warnings for the log.
    pub warnings: Vec<String>,
}

/// Why a configuration was rejected. `Display` gives the text for stderr, in Redis's format.
#[derive(Debug, PartialEq)]
pub struct ConfigError {
    /// The location: file path or `command line`, line number, and the text of the line.
    pub line: Option<(String, usize, String)>,
    /// The reason.
    pub reason: String,
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "\n*** FATAL CONFIG FILE ERROR (Version {}) ***", env!("CARGO_PKG_VERSION"))?;
        if let Some((origin, number, text)) = &self.line {
            writeln!(f, "Reading the configuration file, at line {number} ({origin})")?;
            // This often goes to a journal that more people can read than the file.
            match text.split_once([' ', '\t', '=']) {
                Some((name, _)) if directives::find(name).is_some_and(|row| row.secret) => {
                    writeln!(f, ">>> '{name} (redacted)'")?
                }
                _ => writeln!(f, ">>> '{text}'")?,
            }
        }
        write!(f, "{}", self.reason)
    }
}

impl std::error::Error for ConfigError {}

/// Loads the configuration from the process's arguments, without the program name. The caller handles `--help` and
/// `--version`.
pub fn load(args: &[String], files: &mut dyn Files) -> Result<Loaded, ConfigError> {
    let mut loader = Loader {
        config: Config::default(),
        files,
        used: HashSet::new(),
        warnings: Vec::new(),
        user_lines: Vec::new(),
        command_names: Names::default(),
        files_read: 0,
    };
    let file = args.first().filter(|arg| !arg.starts_with('-'));
    let options = &args[usize::from(file.is_some())..];
    if let Some(path) = file {
        loader.load_file(path, None)?;
    }
    if options.first().is_some_and(|arg| arg == "-") || options.last().is_some_and(|arg| arg == "-") {
        let text = loader.files.read_stdin().map_err(|e| cannot_open("stdin", &e, None))?;
        loader.load_text(&text, "stdin", 0)?;
    }
    for (i, (_, line)) in option_lines(options).iter().enumerate() {
        loader.load_line(&SourceLine {
            origin: "command line",
            number: i + 1,
            text: line.trim().as_bytes(),
            depth: 0,
        })?;
    }
    loader.finish(file.map(PathBuf::from))
}

/// For each of the process's arguments, the byte at which a secret begins.
pub fn find_secrets(args: &[String]) -> Vec<Option<usize>> {
    let (mut secrets, mut end) = (vec![None; args.len()], args.len());
    for (first, line) in option_lines(args).into_iter().rev() {
        let name = line.split_whitespace().next().unwrap_or_default();
        // What has no row may be secret too: `user`, `rename-command`, or a misspelled name.
        let is_secret =
            directives::find(name).map_or(!name.eq_ignore_ascii_case("include"), |row| row.secret);
        if is_secret && args[first].starts_with("--") {
            secrets[first..end].fill(Some(0));
            secrets[first] =
                args[first].bytes().position(|byte| byte <= b' ' || byte == b'=').map(|at| at + 1);
        }
        end = first;
    }
    secrets
}

/// Converts options into lines of a configuration file, each with the index of its first option.
///
/// The name of an option is not quoted, so that `"--port 6380"`
/// as a single argument works too; its arguments are quoted. The argument after a name is a value even if it starts
/// with `--`. Only `--save` may have no value.
fn option_lines(options: &[String]) -> Vec<(usize, String)> {
    let mut lines: Vec<(usize, String)> = Vec::new();
    let mut has_value = true;
    for (i, option) in options.iter().enumerate() {
        let is_edge = i == 0 || i == options.len() - 1;
        if option == "-" && is_edge {
            continue;
        }
        if let Some(name) = option.strip_prefix("--").filter(|_| has_value) {
            let alone = resp::split_line(option.as_bytes()).is_some_and(|words| words.len() == 1);
            let next_is_option = options.get(i + 1).is_none_or(|next| next.starts_with("--"));
            let empty_save = alone && name.eq_ignore_ascii_case("save") && next_is_option;
            lines.push((i, if empty_save { format!("{name} \"\" ") } else { format!("{name} ") }));
            has_value = !alone || empty_save;
        } else {
            if lines.is_empty() {
                lines.push((i, String::new()));
            }
            let (_, line) = lines.last_mut().expect("pushed above");
            line.push_str(&String::from_utf8_lossy(&resp::quote(option.as_bytes())));
            line.push(' ');
            has_value = true;
        }
    }
    lines
}

/// A line and its location.
struct SourceLine<'a> {
    origin: &'a str,
    number: usize,
    text: &'a [u8],
    depth: usize,
}

impl SourceLine<'_> {
    fn error(&self, reason: impl Into<String>) -> ConfigError {
        let text = String::from_utf8_lossy(self.text).into_owned();
        ConfigError { line: Some((self.origin.to_owned(), self.number, text)), reason: reason.into() }
    }
}

/// A `user` line: its words after `user`, which may be any bytes, and the location for error messages.
struct UserLine {
    words: Vec<Vec<u8>>,
    location: (String, usize, String),
    depth: usize,
}

fn cannot_open(path: &str, error: &std::io::Error, at: Option<&SourceLine>) -> ConfigError {
    let reason = format!("Fatal error, can't open config file '{path}': {}", reason(error));
    match at {
        Some(at) => at.error(reason),
        None => ConfigError { line: None, reason },
    }
}

struct Loader<'f> {
    config: Config,
    files: &'f mut dyn Files,
    /// The names of the directives that were set.
    used: HashSet<&'static str>,
    warnings: Vec<String>,
    /// Parsed at the end, because users depend on other directives.
    user_lines: Vec<UserLine>,
    command_names: Names,
    files_read: usize,
}

impl Loader<'_> {
    fn load_file(&mut self, path: &str, included_at: Option<&SourceLine>) -> Result<(), ConfigError> {
        let depth = included_at.map_or(0, |at| at.depth + 1);
        self.files_read += 1;
        if let Some(at) = included_at.filter(|_| depth > INCLUDE_DEPTH_MAX || self.files_read > FILES_MAX) {
            return Err(at.error(format!(
                "include is nested more than {INCLUDE_DEPTH_MAX} levels deep or reads more than {FILES_MAX} files"
            )));
        }
        let text = self.files.read(path).map_err(|e| cannot_open(path, &e, included_at))?;
        self.load_text(&text, path, depth)
    }

    fn load_text(&mut self, text: &[u8], origin: &str, depth: usize) -> Result<(), ConfigError> {
        for (i, line) in text.split(|b| *b == b'\n').enumerate() {
            let text = line.trim_ascii();
            if !text.is_empty() && text[0] != b'#' {
                self.load_line(&SourceLine { origin, number: i + 1, text, depth })?;
            }
        }
        Ok(())
    }

    fn load_line(&mut self, at: &SourceLine) -> Result<(), ConfigError> {
        let words = resp::split_line(at.text).ok_or_else(|| at.error(UNBALANCED))?;
        if let [keyword, words @ ..] = words.as_slice()
            && keyword.eq_ignore_ascii_case(b"user")
            && !words.is_empty()
        {
            let place = (at.origin.to_owned(), at.number, String::from_utf8_lossy(at.text).into_owned());
            self.user_lines.push(UserLine { words: words.to_vec(), location: place, depth: at.depth });
            return Ok(());
        }
        let words = texts(words).map_err(|e| at.error(e))?;
        let Some((name, args)) = words.split_first() else { return Ok(()) };
        match directives::find(name) {
            Some(row) => self.load_row(row, args).map_err(|e| at.error(e)),
            None => self.load_other(&name.to_ascii_lowercase(), args, at),
        }
    }

    fn load_row(&mut self, row: &'static Row, args: &[String]) -> Result<(), String> {
        let given = args.join(" ");
        if let Some(nearest) = newer::nearest_value(row, &given) {
            self.warnings.push(format!("{} {given} is treated as {nearest}", row.name));
            return self.load_row(row, &[nearest]);
        }
        let many = row.kind.takes_many();
        if !many && args.len() != 1 {
            return Err("wrong number of arguments".to_owned());
        }
        // A single argument may contain all values: `--save "900 1"`.
        let inner = match args {
            [one] if many && !one.is_empty() => {
                Some(texts(resp::split_line(one.as_bytes()).ok_or(UNBALANCED)?)?)
            }
            _ => None,
        };
        let args: Vec<&str> = inner.as_deref().unwrap_or(args).iter().map(String::as_str).collect();
        let first_use = self.used.insert(row.name);
        // Several `save` lines add up, but the first one replaces the default.
        let old = match row.kind {
            Kind::Save if first_use => Value::Save(Vec::new()),
            _ => row.read(&self.config),
        };
        let mut value = row.kind.parse(&args, &old, Source::File)?;
        if let (DIR, Value::Text(dir)) = (row.name, &mut value) {
            *dir = self.files.resolve_dir(dir).map_err(|e| reason(&e))?;
        }
        row.write(&mut self.config, value);
        Ok(())
    }

    /// Handles a line whose first word is not a directive in the table.
    fn load_other(&mut self, name: &str, args: &[String], at: &SourceLine) -> Result<(), ConfigError> {
        const BAD: &str = "Bad directive or wrong number of arguments";
        if let Some(commands) = newer::module_commands(name, args) {
            self.warnings.push(match commands {
                "" => format!("{name} is accepted and has no effect: JSON and search are built in"),
                _ => format!(
                    "{name} is accepted and has no effect: modules are not supported, so {commands} are not available"
                ),
            });
            return Ok(());
        }
        match (name, args) {
            ("rename-command", [old, new]) => {
                return self.command_names.rename(old, new).map_err(|e| at.error(e));
            }
            ("include", [path]) => return self.include(path, at),
            (_, [_]) if IGNORED.contains(&name) => {
                self.warnings.push(format!("{name} is accepted and has no effect: it is obsolete"));
                return Ok(());
            }
            _ => {}
        }
        if let Some(hint) = hint::for_unknown(name) {
            return Err(at.error(format!("{BAD}. {hint}")));
        }
        Err(at.error(match (name, args.len()) {
            ("loadmodule", 1..) => "loadmodule is not supported: this server cannot load modules",
            ("sentinel", _) => "sentinel directive while not in sentinel mode",
            (_, 1..) if name.contains('.') => {
                "module directives are not supported: this server cannot load modules"
            }
            _ => BAD,
        }))
    }

    /// A relative path is first looked for in the working directory, and then in a `dir` that was set before, as in Redis.
    fn include(&mut self, path: &str, at: &SourceLine) -> Result<(), ConfigError> {
        let is_pattern = path.contains(['*', '?', '[']);
        let mut found = self.files.glob(path);
        if found.is_empty() && self.used.contains(DIR) && !path.starts_with('/') {
            let dir = self.config.general.dir.trim_end_matches('/');
            found = self.files.glob_in(dir, path);
        }
        if found.is_empty() && !is_pattern {
            found.push(path.to_owned());
        }
        found.iter().try_for_each(|path| self.load_file(path, Some(at)))
    }

    /// The users defined by `requirepass` and the `user` lines.
    fn users(&self) -> Result<Users, ConfigError> {
        let security = &self.config.security;
        let all_channels = security.acl_pubsub_default == AclPubsubDefault::AllChannels;
        let (mut users, mut names) = (Users::default(), Vec::new());
        users.set_default_password(security.requirepass.as_bytes());
        // CONFIG REWRITE writes all users to the main file and leaves included files unchanged. So a user in an outer
        // file replaces the same user in an included one.
        let is_replaced = |line: &UserLine| {
            self.user_lines.iter().any(|other| other.words[0] == line.words[0] && other.depth < line.depth)
        };
        for line in self.user_lines.iter().filter(|line| !is_replaced(line)) {
            let words: Vec<&[u8]> = line.words.iter().map(Vec::as_slice).collect();
            let added = users.add_line(&words, &mut names, Defaults { all_channels });
            added.map_err(|reason| ConfigError { line: Some(line.location.clone()), reason })?;
        }
        Ok(users)
    }

    fn finish(mut self, file: Option<PathBuf>) -> Result<Loaded, ConfigError> {
        if !self.config.replication.replicaof.is_empty() {
            if self.config.ingress_port() == 0 {
                let reason = "replicaof directive not allowed in cluster mode. To follow a standalone server, set ingress-port";
                return Err(ConfigError { line: None, reason: reason.to_owned() });
            }
            // The keys of the master need all slots.
            self.config.ringmaster.bootstrap = true;
        }
        if self.config.lacks_bus_protection() {
            let reason = "cluster-bus-port-protected-mode is enabled but tls-cluster is disabled and cluster-secret is empty. \
                Set one of them, or 'cluster-bus-port-protected-mode no' if a firewall protects the cluster bus";
            return Err(ConfigError { line: None, reason: reason.to_owned() });
        }
        if !self.used.contains(DIR) {
            let here = self.files.resolve_dir(".");
            self.config.general.dir = here.map_err(|e| ConfigError { line: None, reason: reason(&e) })?;
        }
        for row in directives::rows().filter(|row| self.used.contains(row.name)) {
            let Effect::Never(reason) = row.effect else { continue };
            self.warnings.push(format!("{} is accepted and has no effect: {reason}", row.name));
        }
        self.warnings.extend(self.config.normalize());
        self.warnings.extend(bus_without_client_port(&self.config));
        let users = self.users()?;
        let names_users = !self.user_lines.is_empty();
        Ok(Loaded {
            config: self.config,
            file,
            users,
            has_user_lines: names_users,
            command_names: self.command_names,
            warnings: self.warnings,
        })
    }
}

/// A warning if `bind` lacks an address of the bus that other hosts can reach.
fn bus_without_client_port(config: &Config) -> Option<String> {
    let ip =
        |word: &String| word.trim_start_matches('-').parse::<IpAddr>().ok().filter(|ip| !ip.is_unspecified());
    // A wildcard or a host name may stand for any address.
    let bound: Vec<IpAddr> = config.network.bind.iter().map(ip).collect::<Option<_>>()?;
    let missing =
        config.cluster.bind.iter().filter_map(ip).find(|ip| !ip.is_loopback() && !bound.contains(ip))?;
    Some(format!(
        "Add {missing} to bind: replicas and redirected clients connect to the address in cluster-bind"
    ))
}

/// The name of the directive for the data directory, which must exist.
const DIR: &str = "dir";

const UNBALANCED: &str = "Unbalanced quotes in configuration line";

fn texts(words: Vec<Vec<u8>>) -> Result<Vec<String>, &'static str> {
    words
        .into_iter()
        .map(String::from_utf8)
        .collect::<Result<_, _>>()
        .map_err(|_| "the line is not valid UTF-8")
}
