//! The layout of `node/server/src`: the state and the rules of subjects use one another in one direction, and their fields
//! are private. ARCHITECTURE.md explains the layers.

mod source;

use std::collections::BTreeSet;
use std::sync::LazyLock;

use crate::server::source::{File, Item, Name, Names};
use crate::{read, root, rust_files};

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
    "Ingress",
    "KeyCounts",
    "LentConnection",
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
    "Traffic",
    "Wait",
];

static FILES: LazyLock<Vec<File>> = LazyLock::new(read_files);

fn read_files() -> Vec<File> {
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

/// The modules in the table under a heading of ARCHITECTURE.md, lowest first.
fn layer(heading: &str) -> Vec<String> {
    let page = read(&root().join("ARCHITECTURE.md"));
    let section = page.split("\n##").find(|section| section.starts_with(&format!("# {heading}\n")));
    let rows =
        section.expect("the page has this section").lines().filter_map(|line| line.strip_prefix("| `"));
    rows.filter_map(|row| row.split('`').next().map(str::to_owned)).collect()
}

fn modules() -> Vec<String> {
    ["Lower subjects", "Upper subjects", "Connecting modules"].map(layer).concat()
}

/// The modules of `names` that are above that of `file`.
fn higher<'a>(modules: &[String], file: &File, names: &'a Names) -> BTreeSet<&'a str> {
    let rank = |module: &str| modules.iter().position(|other| other == module);
    names.iter().map(|name| name.0.as_str()).filter(|module| rank(module) > rank(file.subject())).collect()
}

fn assert_none(faults: impl IntoIterator<Item = String>, rule: &str) {
    let faults = Vec::from_iter(BTreeSet::from_iter(faults));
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

fn of_core(name: &str) -> Name {
    ("core".to_owned(), name.to_owned())
}

fn items(files: &[File]) -> impl Iterator<Item = (&File, Name, &Item)> {
    files.iter().flat_map(|file| {
        file.items.iter().map(move |item| (file, (file.subject().to_owned(), item.name.clone()), item))
    })
}

/// `Core` and the types that it holds, directly or not, but not through those that are `left_out`.
fn state(files: &[File], left_out: &[&str]) -> Names {
    closure([of_core("Core")].into(), |state| {
        let types = items(files).filter(|(_, name, item)| item.is_type && state.contains(name));
        types
            .flat_map(|(.., item)| &item.has)
            .filter(|name| !left_out.contains(&name.1.as_str()))
            .cloned()
            .collect()
    })
}

/// What the state and the rules of the upper subjects name above themselves. The rest of their code connects: it is
/// given the core or the mesh, or a task's struct that holds one of them.
fn upward_rules(files: &[File]) -> Vec<String> {
    let (modules, upper, state) = (modules(), layer("Upper subjects"), state(files, &[]));
    let connectors = closure(["Core", "Message"].map(of_core).into(), |known| {
        let holders = items(files).filter(|(.., item)| item.is_type && !item.has.is_disjoint(known));
        holders.map(|(_, name, _)| name).collect()
    });
    let mut faults = Vec::new();
    for (file, name, item) in items(files).filter(|(_, name, _)| upper.contains(&name.0)) {
        let connects = !item.has.is_disjoint(&connectors);
        if connects && item.is_type && state.contains(&name) {
            faults.push(format!("{}: {} holds the core or a message", file.path, item.name));
        } else if !connects {
            let named = higher(&modules, file, &item.names);
            faults.extend(named.iter().map(|module| format!("{}: {} names {module}", file.path, item.name)));
        }
    }
    faults
}

#[test]
fn the_architecture_page_lists_every_module() {
    let folders = BTreeSet::from_iter(FILES.iter().map(|file| file.subject().to_owned()));
    assert_eq!(folders, BTreeSet::from_iter(modules()));
}

#[test]
fn a_lower_subject_names_nothing_above_itself() {
    let (modules, lower, mut faults) = (modules(), layer("Lower subjects"), Vec::new());
    for file in FILES.iter().filter(|file| lower.iter().any(|subject| subject == file.subject())) {
        faults.extend(
            higher(&modules, file, &file.names())
                .iter()
                .map(|module| format!("{} names {module}", file.path)),
        );
    }
    assert_none(faults, "return what is to be done, and let code that has the core do it");
}

#[test]
fn the_state_and_the_rules_of_an_upper_subject_name_only_lower_ones() {
    assert_none(upward_rules(&FILES), "only code that is given the core may name a higher module");
}

#[test]
fn rules_are_told_from_connecting_code() {
    let core = "use crate::pubsub::{Held, State}; struct Core { state: State, held: Held }";
    let subject = "use crate::{core::Core, storage::{self, Aof as Log}};
        struct State(Log); struct Held(Task); struct Task(Rc<RefCell<Core>>);
        impl State { fn rule(&self) { storage::save() } fn pure(&self, storage: u8) {} }
        impl Task { fn run(&self) { storage::save() } } fn connect(core: &mut Core) { storage::save() }";
    let faults = |core| upward_rules(&[File::parse("core.rs", core), File::parse("pubsub.rs", subject)]);
    assert_eq!(faults(""), ["pubsub.rs: State names storage", "pubsub.rs: rule names storage"]);
    assert!(faults(core).contains(&"pubsub.rs: Held holds the core or a message".to_owned()));
}

/// A call of a method needs no import, so the order of imports says nothing about it, unless every method stands in
/// the subject of its type. Only connecting code can call those of `Core`.
#[test]
fn methods_stand_in_the_subject_of_their_type() {
    let mut faults = Vec::new();
    for file in FILES.iter() {
        let foreign = file.extends.iter().filter(|(module, _)| module != file.subject() && module != "core");
        faults.extend(foreign.map(|(module, _)| format!("{} adds methods to a type of {module}", file.path)));
    }
    assert_none(faults, "lower subjects could call these methods unseen");
}

#[test]
fn the_state_of_a_subject_is_private() {
    let state = state(&FILES, PLAIN_VALUES);
    let faults = items(&FILES)
        .filter(|(_, name, item)| name.0 != "core" && state.contains(name) && !item.public_fields.is_empty())
        .map(|(file, _, item)| {
            format!("{}: {} {{ {} }}", file.path, item.name, item.public_fields.join(", "))
        });
    assert_none(faults, "other subjects use methods, not these fields");
}
