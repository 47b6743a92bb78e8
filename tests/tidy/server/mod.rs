//! The layout of `node/server/src`: subjects use one another in one direction, keep their fields private, and borrow
//! parts of the core and not all of it. ARCHITECTURE.md explains the rules.

mod source;

use std::collections::BTreeMap;

use crate::server::source::{File, Names};
use crate::{read, root, rust_files};

/// Files that gather types of higher subjects, and may therefore name them.
const GATHERERS: &[&str] = &["view.rs", "mesh/message.rs", "process/mod.rs"];

/// Modules of a subject that hold its commands and its INFO fields. They may use any subject.
const FRONTS: &[&str] = &["handlers", "info", "debug"];

/// The subjects that may get the whole core.
const WIRING: &[&str] = &["exec", "core", "start"];

/// The most functions that get the whole core, and the most files with such functions.
const CORE_FUNCTIONS_MAX: usize = 150;
const CORE_FILES_MAX: usize = 20;

/// A view of more than a third of the parts counts as the whole core.
const VIEW_PARTS_MAX: usize = 11;

/// So does a function whose parameters together lend more than two thirds.
const HOST_PARTS_MAX: usize = 22;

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

/// The functions that get the whole core, or something that holds it, by file.
fn core_functions(files: &[File]) -> BTreeMap<&str, Vec<&str>> {
    let types = || files.iter().flat_map(|file| &file.types);
    let traits = || files.iter().flat_map(|file| &file.traits);
    let views = || files.iter().flat_map(|file| &file.views);
    let wide = views().filter(|(_, parts)| parts.len() > VIEW_PARTS_MAX).map(|(name, _)| name.clone());
    let holders = closure(wide.chain(["Core".to_owned()]).collect(), |holders| {
        types().filter(|one| !one.holds.is_disjoint(holders)).map(|one| one.name.clone()).collect()
    });
    let parts_lent_by = |gets: &Names| {
        let all = closure(gets.clone(), |names| {
            traits().filter(|one| names.contains(&one.name)).flat_map(|one| one.supertraits.clone()).collect()
        });
        let of_traits = traits().filter(|one| all.contains(&one.name)).flat_map(|one| &one.parts);
        let of_views = views().filter(|(name, _)| all.contains(name)).flat_map(|(_, parts)| parts);
        Names::from_iter(of_traits.chain(of_views).cloned()).len()
    };
    let mut by_file = BTreeMap::<&str, Vec<&str>>::new();
    for file in files {
        for function in &file.functions {
            if !function.gets.is_disjoint(&holders) || parts_lent_by(&function.gets) > HOST_PARTS_MAX {
                by_file.entry(&file.path).or_default().push(&function.name);
            }
        }
    }
    by_file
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
        own.extend(WIRING.contains(&file.subject()).then(|| "Core".to_owned()));
        faults.extend(
            file.extends.difference(&own).map(|name| format!("{} adds methods to {name}", file.path)),
        );
    }
    assert_none(faults, "lower subjects could call these methods unseen");
}

#[test]
fn few_functions_get_the_whole_core() {
    let files = files();
    let by_file = core_functions(&files);
    let count: usize = by_file.values().map(Vec::len).sum();
    let list =
        Vec::from_iter(by_file.iter().map(|(path, names)| format!("{path}: {}", names.join(" ")))).join("\n");
    println!("{count} functions in {} files get the whole core:\n{list}", by_file.len());
    assert!(count <= CORE_FUNCTIONS_MAX && by_file.len() <= CORE_FILES_MAX, "borrow parts instead");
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
    let views = Names::from_iter(files.iter().flat_map(|file| &file.views).map(|(name, _)| name.clone()));
    let private = types().filter(|(_, one)| one.name != "Core" && (&state | &views).contains(&one.name));
    let faults = private
        .filter(|(_, one)| !one.public_fields.is_empty())
        .map(|(file, one)| format!("{}: {} {{ {} }}", file.path, one.name, one.public_fields.join(", ")));
    assert_none(faults, "other subjects use methods, not these fields");
}

#[test]
fn the_core_is_recognized_under_other_names() {
    let parts =
        |range: std::ops::Range<usize>| String::from_iter(range.map(|i| format!("part{i}: &'a Part,")));
    let view = |name: &str, range| {
        format!("view! {{ struct {name}<'a> {{ {} }} trait Has{name} {{}} }}", parts(range))
    };
    let text = [view("Wide", 0..12), view("A", 0..10), view("B", 10..20), view("C", 20..30)].concat()
        + "struct Task { core: Rc<RefCell<Core>> } struct Outer(Task); trait Host: HasA + HasB {}
           impl Core { fn method(&self) {} fn new() {} } impl Outer { fn held(&self) {} }
           impl Wide<'_> { fn wide(&self) {} } impl A<'_> { fn narrow(&self) {} }
           fn host(host: &mut impl Host) {} fn all<H: Host + HasC>(host: &mut H) {}";
    let files = [File::parse("any.rs", &text)];
    assert_eq!(core_functions(&files)["any.rs"], ["method", "held", "wide", "all"]);
}
