//! The pages: their links lead somewhere, and the commands, options and metrics they name exist.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use commands::table;

use crate::{read, root};

/// Words in capitals that begin a piece of code in the pages and are no commands of the server.
const NO_COMMANDS: &[&str] = &[
    "CC",
    "DATE",
    "DMA_PERM",
    "IRQ",
    "LISTEN",
    "NUMA",
    "OK",
    "PATH",
    "PID",
    "REDIS_SERVER",
    "VALKEY_SERVER",
];

fn pages(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(folder).unwrap_or_else(|e| panic!("{}: {e}", folder.display())) {
        let path = entry.expect("a readable folder").path();
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if path.is_dir() && name != "target" && !name.starts_with('.') && name != "node_modules" {
            found.extend(pages(&path));
        } else if name.ends_with(".md") {
            found.push(path);
        }
    }
    found
}

/// The name that a heading has in links: `## Sends and receives` is `#sends-and-receives`.
pub fn anchor(heading: &str) -> String {
    let heading = heading.trim_start_matches('#').trim().to_lowercase();
    let kept = heading.chars().filter(|c| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_'));
    kept.map(|c| if c == ' ' { '-' } else { c }).collect()
}

fn anchors(page: &Path) -> BTreeSet<String> {
    read(page).lines().filter(|line| line.starts_with('#')).map(anchor).collect()
}

/// The pieces of code in a line of prose.
fn spans(line: &str) -> impl Iterator<Item = &str> {
    line.split('`').skip(1).step_by(2)
}

#[test]
fn links_lead_somewhere() {
    for page in pages(&root()) {
        for link in read(&page).split("](").skip(1).filter_map(|rest| rest.split(')').next()) {
            if link.contains("://") {
                continue;
            }
            let (path, heading) =
                link.split_once('#').map_or((link, None), |(path, heading)| (path, Some(heading)));
            let target = if path.is_empty() { page.clone() } else { page.with_file_name("").join(path) };
            assert!(target.exists(), "{}: {link} leads nowhere", page.display());
            if let Some(heading) = heading {
                assert!(anchors(&target).contains(heading), "{}: {link} has no such heading", page.display());
            }
        }
    }
}

#[test]
fn commands_of_the_pages_exist() {
    for page in pages(&root()) {
        for span in read(&page).lines().flat_map(spans) {
            let name = span.split(' ').next().unwrap_or_default();
            let is_name = name.len() > 1 && name.chars().all(|c| c.is_ascii_uppercase());
            if is_name && !NO_COMMANDS.contains(&name) {
                let known = table::find(name.to_lowercase().as_bytes()).is_some();
                assert!(known, "{}: there is no command `{span}`", page.display());
            }
        }
    }
}

/// Options stand in the pages as `--name`, directives as `name` or `name value`.
#[test]
fn options_of_the_server_exist() {
    let help = config::help();
    for page in pages(&root()) {
        for line in read(&page).lines() {
            let started = line.split_once("-p server -- ").or_else(|| line.split_once("bin/ringmaster "));
            let Some(arguments) = started.map(|(_, rest)| rest).or_else(|| line.strip_prefix("ringmaster "))
            else {
                continue;
            };
            let arguments = arguments.split(" #").next().unwrap_or_default();
            for option in arguments.split_whitespace().filter_map(|word| word.strip_prefix("--")) {
                let option = option.trim_matches(|c: char| !c.is_alphanumeric() && c != '-');
                let known = ["help", "version"].contains(&option) || help.contains(&format!("{option} "));
                assert!(known, "{}: there is no option --{option}", page.display());
            }
        }
    }
}

#[test]
fn metrics_of_the_pages_exist() {
    let table = read(&root().join("node/server/src/metrics/table.rs"));
    let page = root().join("node/docs/metrics.md");
    let text = read(&page);
    let names: BTreeSet<&str> = text
        .split(|c: char| !c.is_alphanumeric() && c != '_')
        .filter_map(|word| word.strip_prefix("ringmaster_"))
        .collect();
    assert!(names.len() > 5, "the page names metrics");
    for name in names {
        let base =
            ["_bucket", "_sum", "_count"].iter().find_map(|end| name.strip_suffix(end)).unwrap_or(name);
        let known = [name, base].iter().any(|name| table.contains(&format!("\"{name}\"")));
        assert!(known, "{}: there is no metric ringmaster_{name}", page.display());
    }
}

#[test]
fn paths_of_the_architecture_page_exist() {
    let page = read(&root().join("ARCHITECTURE.md"));
    let paths = page.lines().flat_map(spans).filter(|span| span.contains('/') && !span.starts_with('/'));
    for path in paths {
        let exists = ["", "node", "node/server/src"].iter().any(|base| root().join(base).join(path).exists());
        assert!(exists, "ARCHITECTURE.md names {path}, which does not exist");
    }
}

/// Whole rows are compared, so that a figure cannot be taken from another benchmark.
#[test]
fn figures_of_the_readme_are_those_of_the_performance_page() {
    let (readme, page) = (read(&root().join("README.md")), read(&root().join("node/docs/performance.md")));
    let table = readme.lines().skip_while(|line| !line.starts_with("| Benchmark"));
    let rows: Vec<&str> = table.take_while(|line| line.starts_with('|')).skip(2).collect();
    assert!(!rows.is_empty(), "README.md has no table of benchmarks");
    for row in rows {
        let times = page.lines().filter(|line| *line == row).count();
        assert_eq!(times, 1, "performance.md should have this row of README.md once: {row}");
    }
}

#[test]
fn programs_of_the_performance_page_exist() {
    let page = read(&root().join("node/docs/performance.md"));
    let programs: Vec<&str> = page.split([' ', '\n', '`']).filter(|word| word.ends_with(".py")).collect();
    assert!(!programs.is_empty(), "the page names programs");
    for program in programs {
        assert!(root().join(program).exists(), "performance.md names {program}, which does not exist");
    }
}
