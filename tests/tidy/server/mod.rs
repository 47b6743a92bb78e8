//! The layout of `node/server/src`: subjects use one another in one direction, keep their fields private, and borrow
//! parts of the core and not all of it. ARCHITECTURE.md explains the rules.

mod source;

use crate::server::source::{File, Names};
use crate::{read, root, rust_files};

/// Files that gather types of higher subjects, and may therefore name them.
const GATHERERS: &[&str] = &["view.rs", "mesh/message.rs", "process/mod.rs"];

/// Modules of a subject that hold its commands and its INFO fields. They may use any subject.
const FRONTS: &[&str] = &["handlers", "info", "debug"];

/// The subjects that may get the whole core.
const WIRING: &[&str] = &["exec", "core", "start"];

/// Values without rules of their own, such as options, results and messages, that a subject stores or passes on.
const PLAIN_VALUES: &[&str] = &[
    "Caller",
    "CommandStats",
    "Cost",
    "Cpu",
    "DatabaseSpan",
    "Demand",
    "Dump",
    "Entry",
    "ExecContext",
    "Header",
    "Health",
    "Holding",
    "KeyCounts",
    "OpenReply",
    "Options",
    "PendingReport",
    "Piece",
    "Pieces",
    "Promise",
    "Queued",
    "RemainingExec",
    "Report",
    "Request",
    "RewriteResults",
    "RouteFlags",
    "Sample",
    "SaveResults",
    "SessionId",
    "SlotCost",
    "SlotRun",
    "Source",
    "TrackingOptions",
    "Wait",
];

fn files() -> Vec<File> {
    let source = root().join("node/server/src");
    let parse = |path: &std::path::PathBuf| {
        File::parse(&path.strip_prefix(&source).expect("a file of the server").to_string_lossy(), &read(path))
    };
    let is_test = |file: &File| file.path.ends_with("/tests.rs") || file.path.ends_with("/testing.rs");
    let files = rust_files(&source);
    files
        .iter()
        .map(parse)
        .filter(|file| !is_test(file) && !["lib", "main"].contains(&file.subject()))
        .collect()
}

/// The subjects, lowest first, as the table in ARCHITECTURE.md has them.
fn subjects() -> Vec<String> {
    let page = read(&root().join("ARCHITECTURE.md"));
    let section = page.split("\n## ").find(|section| section.starts_with("Modules of the server"));
    let rows =
        section.expect("the page has this section").lines().filter_map(|line| line.strip_prefix("| `"));
    rows.filter_map(|row| row.split('`').next().map(str::to_owned)).collect()
}

fn assert_none(faults: impl IntoIterator<Item = String>, rule: &str) {
    let faults = Vec::from_iter(Names::from_iter(faults));
    assert!(faults.is_empty(), "{rule}:\n{}", faults.join("\n"));
}

/// `names`, and everything that `step` leads to from there.
fn closure(mut names: Names, step: impl Fn(&Names) -> Names) -> Names {
    loop {
        let more = &names | &step(&names);
        if more == names {
            return names;
        }
        names = more;
    }
}

#[test]
fn the_architecture_page_lists_every_subject() {
    let folders = Names::from_iter(files().iter().map(|file| file.subject().to_owned()));
    assert_eq!(folders, Names::from_iter(subjects()));
}

#[test]
fn a_subject_names_only_lower_ones() {
    let (subjects, mut faults) = (subjects(), Vec::new());
    let rank = |subject: &str| subjects.iter().position(|other| other == subject);
    for file in files().iter().filter(|file| !GATHERERS.contains(&file.path.as_str())) {
        let is_front = file.path.split(['/', '.']).skip(1).any(|module| FRONTS.contains(&module));
        for path in &file.paths {
            let is_lower = rank(&path[0]) <= rank(file.subject())
                || path == &["core", "Core"]
                || path[0] == "core" && WIRING.contains(&file.subject());
            let names_front = path[1..].iter().any(|module| FRONTS.contains(&module.as_str()));
            let is_allowed = match is_front {
                true => is_lower || !WIRING.contains(&path[0].as_str()),
                false => is_lower && (!names_front || rank(file.subject()) >= rank("admin")),
            };
            if !is_allowed {
                faults.push(format!("{} names {}", file.path, path.join("::")));
            }
        }
    }
    assert_none(faults, "a lower subject returns what is to be done, or declares a call in its host");
}

/// A call of a method needs no import, so the order of imports says nothing about it, unless every method stands in
/// the subject of its type.
#[test]
fn methods_stand_in_the_subject_of_their_type() {
    let (files, mut faults) = (files(), Vec::new());
    for file in &files {
        let own =
            files.iter().filter(|other| other.subject() == file.subject()).flat_map(|other| &other.types);
        let mut own = Names::from_iter(own.map(|one| one.name.clone()));
        own.insert("Core".to_owned());
        faults.extend(
            file.extends.difference(&own).map(|name| format!("{} adds methods to {name}", file.path)),
        );
    }
    assert_none(faults, "lower subjects could call these methods unseen");
}

#[test]
fn the_state_of_a_subject_is_private() {
    let files = files();
    let types = || files.iter().flat_map(|file| file.types.iter().map(move |one| (file, one)));
    let is_state = |name: &String| !PLAIN_VALUES.contains(&name.as_str());
    let state = closure(["Core".to_owned()].into(), |state| {
        let held = types().filter(|(_, one)| state.contains(&one.name)).flat_map(|(_, one)| &one.holds);
        held.filter(|name| is_state(name)).cloned().collect()
    });
    let private = types().filter(|(_, one)| one.name != "Core" && state.contains(&one.name));
    let faults = private
        .filter(|(_, one)| !one.public_fields.is_empty())
        .map(|(file, one)| format!("{}: {} {{ {} }}", file.path, one.name, one.public_fields.join(", ")));
    assert_none(faults, "other subjects use methods, not these fields");
}
