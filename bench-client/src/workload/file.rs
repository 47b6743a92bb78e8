//! Workloads in TOML files, and the built-in ones.

use std::fs;
use std::path::Path;

use serde::Deserialize;

use crate::unicode;
use crate::workload::keys::Keys;
use crate::workload::sizes::Sizes;
use crate::workload::template::Template;
use crate::workload::{Fill, Subscribers, Workload, command};

/// Maximum size of a workload file, in bytes.
const FILE_MAX: u64 = 1024 * 1024;

/// The built-in workloads in `bench-client/workloads/`, by name.
const PRESETS: [(&str, &str); 9] = [
    ("cache", include_str!("../../workloads/cache.toml")),
    ("session", include_str!("../../workloads/session.toml")),
    ("counter", include_str!("../../workloads/counter.toml")),
    ("leaderboard", include_str!("../../workloads/leaderboard.toml")),
    ("queue", include_str!("../../workloads/queue.toml")),
    ("classic", include_str!("../../workloads/classic.toml")),
    ("reads", include_str!("../../workloads/reads.toml")),
    ("writes", include_str!("../../workloads/writes.toml")),
    ("pairs", include_str!("../../workloads/pairs.toml")),
];

/// Those in `bench-client/workloads/ingress/`: what applications commonly do with a standalone server.
pub const INGRESS: [(&str, &str); 10] = [
    ("limiter", include_str!("../../workloads/ingress/limiter.toml")),
    ("unlock", include_str!("../../workloads/ingress/unlock.toml")),
    ("multi", include_str!("../../workloads/ingress/multi.toml")),
    ("mget10", include_str!("../../workloads/ingress/mget10.toml")),
    ("mget100", include_str!("../../workloads/ingress/mget100.toml")),
    ("scan", include_str!("../../workloads/ingress/scan.toml")),
    ("publish1", include_str!("../../workloads/ingress/publish1.toml")),
    ("publish100", include_str!("../../workloads/ingress/publish100.toml")),
    ("workers1", include_str!("../../workloads/ingress/workers1.toml")),
    ("workers3", include_str!("../../workloads/ingress/workers3.toml")),
];

/// Those in `bench-client/workloads/applications/`: the traffic of caches, rate limiters and job queues.
pub const APPLICATIONS: [(&str, &str); 6] = [
    ("web-cache", include_str!("../../workloads/applications/web-cache.toml")),
    ("limiters", include_str!("../../workloads/applications/limiters.toml")),
    ("list-jobs", include_str!("../../workloads/applications/list-jobs.toml")),
    ("acked-jobs", include_str!("../../workloads/applications/acked-jobs.toml")),
    ("script-jobs", include_str!("../../workloads/applications/script-jobs.toml")),
    ("tagged-jobs", include_str!("../../workloads/applications/tagged-jobs.toml")),
];

/// The name and text of every built-in workload.
pub fn presets() -> impl Iterator<Item = (&'static str, &'static str)> {
    PRESETS.into_iter().chain(INGRESS).chain(APPLICATIONS)
}

/// Options that override the settings of a workload file.
#[derive(Debug, Clone, Default)]
pub struct Overrides {
    /// `--keys`
    pub keys: Option<u64>,
    /// `--key-prefix`
    pub prefix: Option<String>,
    /// `--key-size`
    pub key_size: Option<Sizes>,
    /// `--tags`
    pub tags: Option<u64>,
    /// `--distribution`
    pub distribution: Option<String>,
    /// `--size`
    pub size: Option<Sizes>,
    /// `--expiry`
    pub expiry: Option<Sizes>,
    /// `--replica-share`
    pub replica_share: Option<f64>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    about: String,
    #[serde(default)]
    in_turn: bool,
    #[serde(default)]
    keys: KeysPart,
    #[serde(default)]
    values: ValuesPart,
    expiry: Option<Amount>,
    preload: Option<Lines>,
    #[serde(default)]
    replica_share: f64,
    script: Option<String>,
    #[serde(default)]
    subscribers: Subscribers,
    commands: Vec<CommandPart>,
}

/// A size or a time: `24`, or a text such as `"16-64"`.
#[derive(Debug, Deserialize)]
#[serde(untagged, expecting = "expected an integer, or a string such as \"16-64\"")]
enum Amount {
    Number(u64),
    Text(String),
}

impl Amount {
    fn parse(&self) -> Result<Sizes, String> {
        match self {
            Amount::Number(number) => number.to_string().parse(),
            Amount::Text(text) => text.parse(),
        }
    }
}

/// One command, or several.
#[derive(Debug, Deserialize)]
#[serde(untagged, expecting = "expected a command, or a list of commands")]
enum Lines {
    One(String),
    Many(Vec<String>),
}

/// One round trip, or several.
#[derive(Debug, Deserialize)]
#[serde(untagged, expecting = "expected a command, a list of commands, or a list of such lists")]
enum Trips {
    One(Lines),
    Many(Vec<Vec<String>>),
}

impl Trips {
    fn parse(self) -> Result<Vec<Template>, String> {
        match self {
            Trips::One(lines) => Ok(vec![Template::parse_all(lines.all())?]),
            Trips::Many(trips) => trips.iter().map(|lines| Template::parse_all(lines)).collect(),
        }
    }
}

impl Lines {
    fn all(&self) -> &[String] {
        match self {
            Lines::One(line) => std::slice::from_ref(line),
            Lines::Many(lines) => lines,
        }
    }
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct KeysPart {
    count: u64,
    prefix: String,
    size: Amount,
    tags: u64,
    distribution: String,
}

impl Default for KeysPart {
    fn default() -> KeysPart {
        KeysPart {
            count: 1_000_000,
            prefix: "key:".into(),
            size: Amount::Number(16),
            tags: 0,
            distribution: "uniform".into(),
        }
    }
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct ValuesPart {
    size: Amount,
}

impl Default for ValuesPart {
    fn default() -> ValuesPart {
        ValuesPart { size: Amount::Number(64) }
    }
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct CommandPart {
    run: Lines,
    then: Option<Trips>,
    #[serde(default = "one")]
    weight: u32,
    label: Option<String>,
    /// Command that writes the data it needs (see [`Fill`]).
    fill: Option<Lines>,
    fill_count: Option<u64>,
}

fn one() -> u32 {
    1
}

/// The text and name of a built-in workload, or of the file `name`.
fn find(name: &str) -> Result<(String, String), String> {
    if let Some((name, text)) = presets().find(|(preset, _)| *preset == name) {
        return Ok((name.to_string(), text.to_string()));
    }
    let path = Path::new(name);
    let names = || presets().map(|(name, _)| name).collect::<Vec<_>>().join(", ");
    let unknown =
        |e| format!("workload '{name}': {e} (built in: {}, or tests of classic such as set,get)", names());
    let size = fs::metadata(path).map_err(unknown)?.len();
    if size > FILE_MAX {
        return Err(format!("workload '{name}': larger than {FILE_MAX} bytes"));
    }
    let text = unicode::read(path).map_err(|e| format!("workload '{name}': {e}"))?;
    let stem = path.file_stem().map_or(name.into(), |stem| stem.to_string_lossy().into_owned());
    Ok((stem, text))
}

/// Loads the workload `name` (built-in, tests of redis-benchmark, or the path of a file) and applies `flags`.
pub fn load(name: &str, flags: &Overrides) -> Result<Workload, String> {
    if let Some(workload) = classic_tests(name, flags)? {
        return Ok(workload);
    }
    let (stem, text) = find(name)?;
    read(&stem, &text, flags)
}

/// Parses the workload in `text` and applies `flags`.
pub fn read(name: &str, text: &str, flags: &Overrides) -> Result<Workload, String> {
    let file: File = toml::from_str(text).map_err(|e| one_line(name, text, &e))?;
    build(name, file, flags).map_err(|e| format!("workload '{name}': {e}"))
}

/// Selects tests of the workload `classic` by name, such as `set,get`, like redis-benchmark's `-t`.
fn classic_tests(names: &str, flags: &Overrides) -> Result<Option<Workload>, String> {
    if presets().any(|(preset, _)| preset == names) || Path::new(names).exists() {
        return Ok(None);
    }
    let mut classic = load("classic", flags)?;
    let is_test = |label: &str, name: &str| match &name.to_ascii_uppercase()[..] {
        "PING_INLINE" | "PING_MBULK" => label == "PING",
        name => label == name || label.strip_prefix(name).is_some_and(|rest| rest.starts_with('_')),
    };
    let names: Vec<&str> = names.split(',').map(str::trim).collect();
    if !names.iter().all(|name| classic.commands.iter().any(|command| is_test(&command.label, name))) {
        return Ok(None);
    }
    classic.commands.retain(|command| names.iter().any(|name| is_test(&command.label, name)));
    classic.about = names.join(", ");
    Ok(Some(classic))
}

/// Creates a workload from command lines and applies `flags`.
pub fn from_commands(lines: &[String], flags: &Overrides) -> Result<Workload, String> {
    let mut workload = Workload::of_commands(lines)?;
    apply(&mut workload, &KeysPart::default(), flags)?;
    Ok(workload)
}

fn build(name: &str, file: File, flags: &Overrides) -> Result<Workload, String> {
    if file.commands.is_empty() {
        return Err("no [[commands]]".into());
    }
    let mut workload = Workload::of_commands(&[])?;
    workload.name = name.into();
    workload.about = file.about;
    workload.in_turn = file.in_turn;
    workload.script = file.script;
    workload.subscribers = file.subscribers;
    let request = |lines: Option<Lines>| lines.map(|lines| Template::parse_all(lines.all())).transpose();
    for part in file.commands {
        let mut command = command(part.weight, part.run.all())?;
        command.then = part.then.map_or(Ok(Vec::new()), Trips::parse)?;
        command.label = part.label.unwrap_or(command.label);
        command.fill = request(part.fill)?.map(|template| Fill { template, count: part.fill_count });
        workload.commands.push(command);
    }
    workload.set_values(file.values.size.parse()?);
    if let Some(expiry) = file.expiry {
        workload.expiry = seconds(&expiry.parse()?)?;
    }
    let preload = file.preload.as_ref().map_or(&[][..], Lines::all);
    workload.preload = preload.iter().map(|line| Template::parse(line)).collect::<Result<_, _>>()?;
    workload.replica_share = share(file.replica_share)?;
    apply(&mut workload, &file.keys, flags)?;
    Ok(workload)
}

fn apply(workload: &mut Workload, keys: &KeysPart, flags: &Overrides) -> Result<(), String> {
    if workload.script.is_none() && workload.templates().any(Template::has_sha) {
        return Err("__sha__ needs a workload file with a script".into());
    }
    workload.keys = Keys::new(
        flags.keys.unwrap_or(keys.count),
        flags.prefix.as_deref().unwrap_or(&keys.prefix),
        flags.key_size.clone().map_or_else(|| keys.size.parse(), Ok)?,
        flags.tags.unwrap_or(keys.tags),
        flags.distribution.as_deref().unwrap_or(&keys.distribution),
    )?;
    if let Some(size) = &flags.size {
        workload.set_values(size.clone());
    }
    if let Some(expiry) = &flags.expiry {
        workload.expiry = seconds(expiry)?;
    }
    if let Some(value) = flags.replica_share {
        workload.replica_share = share(value)?;
    }
    Ok(())
}

fn seconds(text: &Sizes) -> Result<(u64, u64), String> {
    match text {
        Sizes::Fixed(s) if *s > 0 => Ok((*s as u64, *s as u64)),
        Sizes::Range(low, high) if *low > 0 => Ok((*low as u64, *high as u64)),
        _ => Err("expected an expiry of at least 1 second, such as 60 or 60-3600".into()),
    }
}

fn share(value: f64) -> Result<f64, String> {
    if (0.0..=1.0).contains(&value) {
        Ok(value)
    } else {
        Err("the replica share must be between 0 and 1".into())
    }
}

/// Formats an error of the TOML parser on one line, with the line number.
fn one_line(name: &str, text: &str, error: &toml::de::Error) -> String {
    let line = error.span().map_or(1, |span| text[..span.start.min(text.len())].matches('\n').count() + 1);
    let message = error.message().replace('\n', " ");
    format!("workload '{name}', line {line}: {message}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_preset_can_be_loaded() {
        for (name, _) in presets() {
            let workload = load(name, &Overrides::default()).unwrap();
            assert!(!workload.commands.is_empty() && !workload.about.is_empty(), "{name}");
        }
    }

    #[test]
    fn tests_of_redis_benchmark_have_their_names() {
        let labels = |names| {
            let workload = load(names, &Overrides::default())?;
            assert!(workload.in_turn);
            Ok(workload.commands.iter().map(|command| command.label.clone()).collect::<Vec<_>>().join(" "))
        };
        assert_eq!(labels("set,get"), Ok::<_, String>("SET GET".into()));
        assert_eq!(labels("ping_mbulk,LRANGE_100, mset"), Ok("PING LRANGE_100 MSET_10".into()));
        assert_eq!(labels("lrange"), Ok("LRANGE_100 LRANGE_300 LRANGE_500 LRANGE_600".into()));
        assert!(labels("set,gett").unwrap_err().contains("set,gett"));
    }

    #[test]
    fn flags_stand_above_the_file() {
        let flags = Overrides { keys: Some(10), size: Some(Sizes::Fixed(3)), ..Overrides::default() };
        let workload = load("cache", &flags).unwrap();
        assert_eq!((workload.keys.count(), workload.values), (10, Sizes::Fixed(3)));
    }

    #[test]
    fn amounts_need_no_quotes() {
        let text =
            "about = ''\nexpiry = 60\n[keys]\nsize = 24\n[values]\nsize = 7\n[[commands]]\nrun = 'PING'\n";
        let workload = build("w", toml::from_str(text).unwrap(), &Overrides::default()).unwrap();
        assert_eq!((workload.expiry, workload.values), ((60, 60), Sizes::Fixed(7)));
    }

    #[test]
    fn mistakes_name_the_line() {
        let mistake = |text: &str| {
            let file = toml::from_str::<File>(text).map_err(|e| one_line("w", text, &e));
            file.and_then(|file| build("w", file, &Overrides::default())).unwrap_err()
        };
        let unknown = mistake("about = ''\nkees = 3\n[[commands]]\nrun = 'PING'\n");
        assert!(unknown.contains("line 2") && unknown.contains("kees"), "{unknown}");
        assert!(mistake("about = ''\ncommands = []\n").contains("no [[commands]]"));
        assert!(mistake("about = ''\nexpiry = '0'\n[[commands]]\nrun = 'PING'\n").contains("expiry"));
        assert!(mistake("about = ''\n[[commands]]\nrun = 'GET __x__'\n").contains("__x__"));
        assert!(mistake("about = ''\n[[commands]]\nrun = []\n").contains("empty"));
        assert!(mistake("about = ''\n[[commands]]\nrun = 'EVALSHA __sha__ 0'\n").contains("script"));
        let missing = load("nowhere", &Overrides::default()).unwrap_err();
        assert!(missing.contains("cache") && !missing.contains('\n'), "{missing}");
    }
}
