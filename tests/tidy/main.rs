//! Project rules that can be checked automatically: dependencies between crates, maximum file length, and SAFETY
//! comments.

mod cycles;
mod mutations;
mod pages;
mod reference;
mod server;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

/// The crates of the project that each crate may use (ARCHITECTURE.md, "Crates").
const EDGES: &[(&str, &[&str])] = &[
    ("node/base", &[]),
    ("node/resp", &["base"]),
    ("node/aof", &["resp"]),
    ("node/json", &["base"]),
    ("node/store", &["base", "resp", "json"]),
    ("node/search", &["base", "resp", "json", "store"]),
    ("node/cluster", &["base"]),
    ("node/replication", &["base", "resp"]),
    ("node/rdb", &["base", "store"]),
    ("node/commands", &["base", "resp", "json", "store", "rdb"]),
    ("node/acl", &["resp", "commands"]),
    ("node/scripting", &["base", "resp", "store"]),
    ("node/runtime", &["base", "store"]),
    ("node/config", &["base", "resp", "commands", "acl", "cluster"]),
    ("node/recovery", &["base", "aof", "store", "rdb", "cluster", "config"]),
    ("node/tls", &["resp", "runtime", "config"]),
    (
        "node/server",
        &[
            "tls",
            "base",
            "resp",
            "aof",
            "store",
            "search",
            "rdb",
            "commands",
            "acl",
            "cluster",
            "replication",
            "scripting",
            "runtime",
            "config",
            "recovery",
            "version",
            "private",
        ],
    ),
    ("node/version", &[]),
    ("node/private", &[]),
    ("node/client", &["resp"]),
    (
        "node/ctl",
        &[
            "base",
            "commands",
            "acl",
            "scripting",
            "resp",
            "aof",
            "store",
            "rdb",
            "cluster",
            "replication",
            "config",
            "recovery",
            "version",
            "private",
            "client",
        ],
    ),
    ("bench-client", &["base", "resp", "version", "private", "client"]),
    ("tuning", &["base", "version", "client"]),
];
const OWN: &[&str] = &[
    "base",
    "resp",
    "aof",
    "json",
    "store",
    "search",
    "rdb",
    "commands",
    "acl",
    "cluster",
    "replication",
    "scripting",
    "runtime",
    "config",
    "recovery",
    "tls",
    "server",
    "version",
    "private",
    "client",
];
/// Crates that must not use the clock, randomness or sockets.
const PURE: &[&str] = &[
    "node/base",
    "node/resp",
    "node/aof",
    "node/json",
    "node/store",
    "node/search",
    "node/rdb",
    "node/commands",
    "node/acl",
    "node/cluster",
    "node/replication",
    "node/scripting",
];
const IMPURE: &[&str] =
    &["Instant::now", "SystemTime", "TcpStream", "UdpSocket", "getrandom", "std::thread::sleep"];
/// Maximum number of lines in a file. The goal is 500.
const LINES_MAX: usize = 600;
/// Maximum number of lines in a function, unless it is a table.
const FUNCTION_LINES_MAX: usize = 100;
/// Functions that are tables: a `match` with a row for each command.
const TABLES: &[&str] = &["run_call"];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("tests/ is in the repository").to_owned()
}

fn rust_files(folder: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(folder).unwrap_or_else(|e| panic!("{}: {e}", folder.display())) {
        let path = entry.expect("a readable folder").path();
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if path.is_dir() && name != "target" && !name.starts_with('.') && name != "node_modules" {
            files.extend(rust_files(&path));
        } else if name.ends_with(".rs") {
            files.push(path);
        }
    }
    files
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_else(|e| panic!("{}: {e}", path.display()))
}

#[test]
fn crates_use_only_what_lies_below() {
    for (folder, allowed) in EDGES {
        let manifest = read(&root().join(folder).join("Cargo.toml"));
        let dependencies = manifest.split("[dependencies]").nth(1).unwrap_or_default();
        let dependencies = dependencies.split("\n[").next().unwrap_or_default();
        let used: BTreeSet<&str> = dependencies
            .lines()
            .filter_map(|line| line.split(['.', ' ', '=']).next())
            .filter(|name| OWN.contains(name))
            .collect();
        for name in used {
            assert!(allowed.contains(&name), "{folder} must not use {name}");
        }
    }
}

#[test]
fn pure_crates_stay_pure() {
    for folder in PURE {
        for file in rust_files(&root().join(folder).join("src")) {
            let text = read(&file);
            for word in IMPURE {
                assert!(!text.contains(word), "{} names {word}: take it as an argument", file.display());
            }
        }
    }
}

#[test]
fn files_stay_short_and_say_what_they_are() {
    for file in rust_files(&root()) {
        let text = read(&file);
        let lines = text.lines().count();
        assert!(lines <= LINES_MAX, "{} has {lines} lines, more than {LINES_MAX}", file.display());
        let first = text.lines().find(|line| !line.trim().is_empty()).unwrap_or_default();
        assert!(first.starts_with("//!") || first.starts_with("#!["), "{} has no header", file.display());
    }
}

/// The functions of a file, as rustfmt lays them out: a function ends at the brace below its first letter.
fn functions(text: &str) -> Vec<(String, usize)> {
    let lines: Vec<&str> = text.lines().collect();
    let mut found = Vec::new();
    for (i, line) in lines.iter().enumerate() {
        let Some((before, name)) = line.split_once("fn ").filter(|_| line.ends_with(['{', '('])) else {
            continue;
        };
        let indent = line.len() - line.trim_start().len();
        if before.contains("//") || before.contains('"') {
            continue;
        }
        // A trait may only declare it.
        let opens =
            lines[i..].iter().find(|line| line.ends_with(['{', ';'])).is_some_and(|line| line.ends_with('{'));
        if !opens {
            continue;
        }
        let end = format!("{}}}", " ".repeat(indent));
        let length = lines[i..].iter().position(|line| *line == end).unwrap_or_default();
        let name = name.split(|c: char| !c.is_alphanumeric() && c != '_').next().unwrap_or_default();
        found.push((name.to_owned(), length + 1));
    }
    found
}

#[test]
fn functions_stay_short() {
    for file in rust_files(&root()) {
        for (name, lines) in functions(&read(&file)) {
            let short = lines <= FUNCTION_LINES_MAX || TABLES.contains(&name.as_str());
            assert!(short, "{}: {name} has {lines} lines, more than {FUNCTION_LINES_MAX}", file.display());
        }
    }
}

#[test]
fn unsafe_says_why_it_is_sound() {
    // Composed at run time, so that this file does not match.
    let words = [["unsafe", " {"].concat(), ["unsafe", " impl"].concat()];
    for file in rust_files(&root()) {
        let text = read(&file);
        let lines: Vec<&str> = text.lines().collect();
        for (i, line) in lines.iter().enumerate() {
            let code = line.split("//").next().unwrap_or_default();
            if !words.iter().any(|word| code.contains(word.as_str())) {
                continue;
            }
            // The comment may be above a statement that spans several lines.
            let above = &lines[i.saturating_sub(8)..=i];
            assert!(
                above.iter().any(|line| line.contains("SAFETY")),
                "{}:{} has no SAFETY line",
                file.display(),
                i + 1
            );
        }
    }
}

#[test]
fn nothing_is_left_open() {
    // Composed at run time, so that this file does not match.
    let words = [
        ["to", "do!("].concat(),
        ["unimpl", "emented!("].concat(),
        ["FIX", "ME"].concat(),
        ["XX", "X:"].concat(),
    ];
    for file in rust_files(&root()) {
        let text = read(&file);
        for word in &words {
            assert!(!text.contains(word.as_str()), "{} leaves {word} open", file.display());
        }
    }
}
