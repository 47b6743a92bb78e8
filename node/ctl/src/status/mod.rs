//! `status`: what is wrong, and the totals of each machine.

mod problems;

use std::collections::BTreeSet;

use problems::{NOTE, Problem, STATES};
use serde_json::{Value, json};

use crate::Result;
use crate::console::{counted, is_json, report, some_of, table};
use crate::survey::{Group, Layout, Node, Session, Survey};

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

/// Prints the status, and returns the exit status.
pub fn show(session: &mut Session) -> Result<u8> {
    let survey = &session.deployment()?;
    let machines = survey.machines();
    let (notes, problems): (Vec<_>, Vec<_>) =
        problems::find(session, survey).into_iter().partition(|(it, _)| it.severity == NOTE);
    let worst = problems.last().map_or(0, |(problem, _)| problem.severity);
    let notes = notes.into_iter().map(|(Problem { check, text, .. }, nodes)| {
        let concerned =
            machines.iter().filter(|machine| machine.nodes.iter().any(|node| nodes.contains(node)));
        (check, text, Vec::from_iter(concerned.map(|machine| machine.name.clone())))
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
        report("layout", survey.layout.name());
        report("problems", Vec::from_iter(problems));
        report("notes", notes);
        report("machines", machines);
        return Ok(worst as u8);
    }
    let layout = match survey.layout {
        Layout::Single | Layout::Sharded => counted(survey.owners().count(), "shard"),
        Layout::Sentinel => "a master and its replicas".to_owned(),
        Layout::Replicated => "a replicated group".to_owned(),
    };
    say!("{}: {}, {layout}", STATES[worst].to_uppercase(), counted(machines.len(), "machine"));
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
    let zones = Vec::from_iter(machines.iter().map(|machine| survey.zone_of(machine)));
    let roles = Vec::from_iter(machines.iter().map(|machine| role(survey, machine).unwrap_or_default()));
    for (name, cells) in
        [("ZONE", zones), ("ROLE", roles)].into_iter().filter(|(_, it)| !it.concat().is_empty())
    {
        let cells = [name].into_iter().chain(cells).chain([""]);
        rows.iter_mut().zip(cells).for_each(|(row, cell): (&mut Vec<String>, _)| row.push(cell.to_owned()));
    }
    say!("\n{}", table(&rows));
    Ok(worst as u8)
}

fn answering<'a>(survey: &'a Survey, machine: &'a Group) -> impl Iterator<Item = &'a Node> {
    machine.nodes.iter().map(|node| &survey.nodes[*node]).filter(|node| node.answers())
}

/// `None` in the layouts where each core has its own.
fn role(survey: &Survey, machine: &Group) -> Option<&'static str> {
    survey.layout.is_by_process().then(|| match survey.nodes[machine.nodes[0]].member.text("role") {
        "witness" => "witness",
        _ if survey.nodes[machine.nodes[0]].line.master.is_some() => "replica",
        _ => "master",
    })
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
    object["role"] = role(survey, machine).into();
    object["zone"] = Some(survey.zone_of(machine)).filter(|zone| !zone.is_empty()).into();
    for (name, _, share) in TOTALS {
        object[name] = answering(survey, machine).map(share).sum::<u64>().into();
    }
    object
}
