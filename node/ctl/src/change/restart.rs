//! `restart`: one process after another gives up its masters, is restarted by the operator's command, and gets them back.
//!
//! The processes that are still to be restarted have a mark in their script cache, which a restart empties. So a run that
//! was interrupted can go on from anywhere.

use std::collections::BTreeMap;
use std::process::{Command, Stdio};

use super::steps::Cast;
use super::turn::Turn;
use super::{AGAIN, cast_of, check_ready};
use crate::Result;
use crate::cli::Restart;
use crate::console::{self, some_of};
use crate::plan::{Member, Step, spread_votes};
use crate::survey::{Address, Group, Session, Survey};

/// Scripts that do nothing. The second is loaded only when all processes have the first.
const PENDING: &str = "-- ringmaster-ctl: this process is still to be restarted";
const BEGUN: &str = "-- ringmaster-ctl: a restart has begun";

pub fn restart(session: &mut Session, options: &Restart) -> Result<()> {
    let survey = session.survey()?;
    let _turn = (!options.consent.dry_run).then(|| Turn::take(session, &survey)).transpose()?;
    check_ready(&survey, &[])?;
    survey.check_coverage()?;
    let address = |process: &Group| &survey.nodes[process.nodes[0]].line.address;
    let with_mark = |script: &str| -> Result<Vec<Group>> {
        let (hash, mut marked) = (sha1_smol::Sha1::from(script).digest().to_string(), Vec::new());
        for process in survey.processes() {
            let reply = session.call(address(&process), &["SCRIPT", "EXISTS", &hash])?;
            marked
                .extend(reply.items().first().is_some_and(|exists| exists.integer() == 1).then_some(process));
        }
        Ok(marked)
    };
    let resumes = !options.all && !with_mark(BEGUN)?.is_empty();
    let processes = if resumes { with_mark(PENDING)? } else { survey.processes() };
    let (cast, members) = cast_of(&survey, &[]);
    let mut unprotected = Vec::new();
    processes.iter().for_each(|process| unprotected.extend(successors(&members, process).1));
    let unprotected = some_of(&Vec::from_iter(unprotected.iter().map(|node| cast.nodes[*node].1.clone())));
    if !unprotected.is_empty() && !options.force {
        return Err(format!("These masters have no replica in another process: {unprotected}. See --force."));
    }
    if resumes {
        say!("An earlier run was interrupted, and this one goes on with it. To begin anew, add --all.");
    }
    say!("Plan: restart {}.", Vec::from_iter(processes.iter().map(|it| &it.name[..])).join(", then "));
    if !unprotected.is_empty() {
        say!("These masters have no replica, and come back with only what they have saved: {unprotected}.");
    }
    if !console::agrees(options.consent)? {
        return Ok(());
    }
    for script in [PENDING, BEGUN] {
        processes
            .iter()
            .try_for_each(|it| session.call(address(it), &["SCRIPT", "LOAD", script]).map(drop))?;
    }
    let mut roll = || {
        processes.iter().try_for_each(|process| restart_one(session, &cast, process, options))?;
        // The masters that the interrupted run had moved are not known. Two machines may be uneven on purpose.
        if resumes && survey.machines().len() > 2 { even_out_votes(session) } else { Ok(()) }
    };
    roll().map_err(|why| format!("{why}\n{AGAIN}"))?;
    say!("Done.");
    Ok(())
}

/// The replicas that replace the masters of `process`, and the masters that have none. Machines with few votes go first.
fn successors(members: &[Member], process: &Group) -> (Vec<usize>, Vec<usize>) {
    let mut votes: BTreeMap<usize, usize> = BTreeMap::new();
    members
        .iter()
        .filter(|it| !it.slots.is_empty())
        .for_each(|it| *votes.entry(it.machine).or_default() += 1);
    let has_all = votes.len() == 1;
    let (mut chosen, mut unprotected) = (Vec::new(), Vec::new());
    for &master in process.nodes.iter().filter(|node| !members[**node].slots.is_empty()) {
        let replicas = (0..members.len())
            .filter(|it| members[*it].master == Some(master) && !process.nodes.contains(it));
        // If one process has all masters, they stay together, so that an ingress can serve all keys.
        match replicas.min_by_key(|it| (!has_all).then(|| votes.get(&members[*it].machine))) {
            Some(replica) => {
                *votes.entry(members[replica].machine).or_default() += 1;
                chosen.push(replica);
            }
            None => unprotected.push(master),
        }
    }
    (chosen, unprotected)
}

fn restart_one(session: &mut Session, cast: &Cast, process: &Group, options: &Restart) -> Result<()> {
    say!("{}:", process.name);
    let before = cast.run(session, &[])?;
    let (now, members) = cast_of(&before, &[]);
    if now.nodes != cast.nodes {
        return Err("The nodes of the cluster or their addresses have changed.".to_owned());
    }
    let (replicas, unprotected) = successors(&members, process);
    if let Some(master) = unprotected.first().filter(|_| !options.force) {
        return Err(format!("{} has lost its replica.", cast.nodes[*master].1));
    }
    cast.run(session, &Vec::from_iter(replicas.into_iter().map(Step::Promote)))?;
    let node = &before.nodes[process.nodes[0]];
    let host = Some(&node.line.hostname).filter(|name| !name.is_empty());
    run_command(&options.command, host.unwrap_or(&node.line.address.host), &node.line.address)?;
    let is_back = |_: &Session, survey: &Survey| {
        let is_old = survey.node(&node.line.id)?.info.text("run_id") == node.info.text("run_id");
        let old = is_old.then(|| format!("{} has not restarted", process.name));
        Ok(old.or_else(|| cast.silence(survey)).or_else(|| cast.unrest(survey)))
    };
    session.wait(is_back)?;
    say!("  done: {} has restarted", process.name);
    let masters =
        process.nodes.iter().filter(|node| !members[**node].slots.is_empty() && !unprotected.contains(node));
    cast.run(session, &Vec::from_iter(masters.copied().map(Step::Promote))).map(drop)
}

/// The address goes into variables and not into the command's text, because a node chooses its own hostname.
fn run_command(command: &str, host: &str, address: &Address) -> Result<()> {
    let mut shell = Command::new("sh");
    shell.args(["-c", command]).env("RINGMASTER_HOST", host).env("RINGMASTER_PORT", address.port.to_string());
    if console::is_json() {
        shell.stdout(std::io::stderr());
    }
    match shell.stdin(Stdio::null()).status() {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(format!("The command has failed for {address} ({status}).")),
        Err(e) => Err(format!("sh cannot be started: {e}.")),
    }
}

fn even_out_votes(session: &mut Session) -> Result<()> {
    let (cast, members) = cast_of(&session.survey()?, &[]);
    let shard = |owner: usize| {
        let replicas = (0..members.len()).filter(|node| members[*node].master == Some(owner));
        Vec::from_iter([owner].into_iter().chain(replicas))
    };
    let shards: Vec<Vec<usize>> =
        (0..members.len()).filter(|it| !members[*it].slots.is_empty()).map(shard).collect();
    let promoted = spread_votes(&members, &shards).into_iter().filter(|node| members[*node].master.is_some());
    cast.run(session, &Vec::from_iter(promoted.map(Step::Promote))).map(drop)
}
