//! `status`: what is wrong, and the totals of each machine.
//!
//! The health checks are those of the servers (INFO health). This file adds only what a server cannot say about itself.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use crate::Result;
use crate::console::{counted, is_json, report, some_of, table};
use crate::survey::{Group, Node, Survey};

/// The names of the exit statuses.
const STATES: [&str; 3] = ["ok", "warning", "critical"];

/// Advice that does not change the state: its name in JSON, its text, and whether it applies to a node.
type Note = (&'static str, &'static str, fn(&Node) -> bool);

const NOTES: [Note; 2] = [
    (
        "open_bus",
        "The cluster bus is open to other hosts. Set cluster-secret on all nodes, or use tls-cluster or a firewall",
        |node| node.info.text("ringmaster_bus_access") == "open",
    ),
    (
        "refused_links",
        "Cluster bus links have been refused. If a node is unreachable or does not join, compare cluster-secret and see the log",
        |node| !["", "0"].contains(&node.info.text("ringmaster_bus_refused_links")),
    ),
];

/// The totals of a machine: the name in JSON, the column, and the share of a node that answers.
type Total = (&'static str, &'static str, fn(&Node) -> u64);

const TOTALS: [Total; 7] = [
    ("masters", "MASTERS", |node| node.has_slots().into()),
    ("replicas", "REPLICAS", |node| node.line.master.is_some().into()),
    ("slots", "SLOTS", |node| node.line.slots.len() as u64),
    ("keys", "KEYS", |node| if node.has_slots() { node.info.keys() } else { 0 }),
    ("memory_bytes", "MEMORY", |node| node.info.number("used_memory")),
    ("clients", "CLIENTS", |node| node.info.number("connected_clients")),
    ("commands_per_second", "OPS/S", |node| node.info.number("instantaneous_ops_per_sec")),
];

/// A check that fails.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Problem {
    /// An index into [`STATES`].
    severity: usize,
    check: String,
    text: String,
}

fn problems_of(node: &Node) -> Vec<Problem> {
    let problem =
        |severity, check: &str, text: &str| Problem { severity, check: check.into(), text: text.into() };
    if node.silence.is_some() {
        let lost = problem(2, "no_answer", "A master with slots does not answer");
        return vec![if node.has_slots() { lost } else { problem(1, "no_answer", "A node does not answer") }];
    }
    let reported = node.info.with_prefix("health_").filter_map(|(check, value)| {
        let (severity, text) = value.split_once(',')?;
        Some(problem(STATES.iter().position(|state| *state == severity)?, check, text))
    });
    let mut problems: Vec<Problem> = reported.collect();
    // Redis, Valkey and earlier versions have no health checks.
    if problems.is_empty() && node.info.text("cluster_state") != "ok" {
        problems.push(problem(2, "cluster_down", "The cluster is down"));
    }
    problems
}

/// Prints the status, and returns the exit status.
pub fn show(survey: &Survey) -> Result<u8> {
    let machines = survey.machines();
    let mut problems: BTreeMap<Problem, BTreeSet<usize>> = BTreeMap::new();
    for (index, node) in survey.nodes.iter().enumerate() {
        problems_of(node)
            .into_iter()
            .for_each(|problem| _ = problems.entry(problem).or_default().insert(index));
    }
    let worst = problems.keys().next_back().map_or(0, |problem| problem.severity);
    let notes = NOTES.into_iter().filter_map(|(check, text, applies)| {
        let concerned = machines.iter().filter(|machine| answering(survey, machine).any(applies));
        let names: Vec<String> = concerned.map(|machine| machine.name.clone()).collect();
        (!names.is_empty()).then_some((check, text, names))
    });
    if is_json() {
        let problems = problems.iter().rev().map(|(Problem { severity, check, text }, nodes)| {
            let nodes: Vec<String> = nodes.iter().map(|node| survey.nodes[*node].name()).collect();
            json!({ "severity": STATES[*severity], "check": check, "text": text, "nodes": nodes })
        });
        let machines: Vec<Value> = machines.iter().map(|machine| describe(survey, machine)).collect();
        let notes = Vec::from_iter(
            notes.map(|(check, text, names)| json!({ "check": check, "text": text, "machines": names })),
        );
        report("state", STATES[worst]);
        report("problems", Vec::from_iter(problems));
        report("notes", notes);
        report("machines", machines);
        return Ok(worst as u8);
    }
    let size = [counted(machines.len(), "machine"), counted(survey.owners().count(), "shard")].join(", ");
    say!("{}: {size}", STATES[worst].to_uppercase());
    for (Problem { severity, text, .. }, nodes) in problems.iter().rev() {
        let places = |machine: &Group| match machine.nodes.iter().all(|node| nodes.contains(node)) {
            true => vec![machine.name.clone()],
            false => machine
                .nodes
                .iter()
                .filter(|it| nodes.contains(it))
                .map(|it| survey.nodes[*it].name())
                .collect(),
        };
        say!(
            "  {}: {text}\n    on {}",
            STATES[*severity],
            some_of(&Vec::from_iter(machines.iter().flat_map(places)))
        );
    }
    for (_, text, names) in notes {
        say!("  note: {text}\n    on {}", some_of(&names));
    }
    let names =
        ["MACHINE", "CORES"].into_iter().chain(TOTALS.map(|(_, column, _)| column)).chain(["VERSION"]);
    let mut rows = vec![names.map(str::to_owned).collect()];
    let all = Group { name: "total".to_owned(), nodes: (0..survey.nodes.len()).collect() };
    rows.extend(
        machines.iter().chain((machines.len() > 1).then_some(&all)).map(|machine| row(survey, machine)),
    );
    let zones = machines.iter().map(|machine| survey.zone_of(machine));
    if zones.clone().any(|zone| !zone.is_empty()) {
        let cells = ["ZONE"].into_iter().chain(zones).chain([""]);
        rows.iter_mut().zip(cells).for_each(|(row, cell): (&mut Vec<String>, _)| row.push(cell.to_owned()));
    }
    say!("\n{}", table(&rows));
    Ok(worst as u8)
}

fn answering<'a>(survey: &'a Survey, machine: &'a Group) -> impl Iterator<Item = &'a Node> {
    machine.nodes.iter().map(|node| &survey.nodes[*node]).filter(|node| node.answers())
}

fn version(node: &Node) -> String {
    let known = [("ringmaster_version", ""), ("valkey_version", "Valkey "), ("redis_version", "Redis ")];
    let found = known.into_iter().find(|(field, _)| !node.info.text(field).is_empty());
    found.map(|(field, name)| format!("{name}{}", node.info.text(field))).unwrap_or_default()
}

fn row(survey: &Survey, machine: &Group) -> Vec<String> {
    let (up, all) = (answering(survey, machine).count(), machine.nodes.len());
    let total = |(name, _, share): Total| match answering(survey, machine).map(share).sum::<u64>() {
        _ if up == 0 => "-".to_owned(),
        bytes if name == "memory_bytes" => format!("{} MiB", bytes.div_ceil(1 << 20)),
        number => number.to_string(),
    };
    let versions = Vec::from_iter(answering(survey, machine).map(version).collect::<BTreeSet<_>>());
    let version = if versions.len() > 1 { "mixed".to_owned() } else { versions.concat() };
    let cores = if up == all { all.to_string() } else { format!("{up} of {all}") };
    [machine.name.clone(), cores].into_iter().chain(TOTALS.map(total)).chain([version]).collect()
}

fn describe(survey: &Survey, machine: &Group) -> Value {
    let node = |index: &usize| {
        let node = &survey.nodes[*index];
        json!({
            "id": node.line.id,
            "address": node.line.address.to_string(),
            "master": node.line.master,
            "slots": node.line.slots.len(),
            "keys": node.answers().then(|| node.info.keys()),
            "version": node.answers().then(|| version(node)),
            "error": node.silence,
        })
    };
    let mut object =
        json!({ "name": machine.name, "nodes": machine.nodes.iter().map(node).collect::<Vec<_>>() });
    object["zone"] = Some(survey.zone_of(machine)).filter(|zone| !zone.is_empty()).into();
    for (name, _, share) in TOTALS {
        object[name] = answering(survey, machine).map(share).sum::<u64>().into();
    }
    object
}
