//! `restart`: one process after another gives up its masters, is restarted by the operator's command, and gets them back.
//!
//! The processes that are still to be restarted have a mark in their script cache, which a restart empties. So a run that
//! was interrupted can go on from anywhere.

use std::collections::BTreeMap;
use std::process::{Command, Stdio};

use super::check::{Check, Intent};
use super::sharded::cast_of;
use super::steps::Cast;
use super::turn::Turn;
use super::{AGAIN, check_ready, group};
use crate::Result;
use crate::cli::Restart;
use crate::console::{self, some_of, unchanged};
use crate::mark::{Mark, RESTART};
use crate::plan::{Member, Step, spread_votes};
use crate::setup::{self, Setup, Subject};
use crate::survey::{Address, Group, Layout, Node, Session, Survey};

/// All processes have it before any has [`RESTART`].
const PENDING: Mark = Mark("this process is still to be restarted");

pub fn restart(session: &mut Session, options: &Restart) -> Result<()> {
    let survey = session.survey()?;
    let _turn = (!options.consent.dry_run).then(|| Turn::take(session, &survey)).transpose()?;
    check_ready(&survey, &[]).and_then(|()| survey.check_coverage()).map_err(unchanged)?;
    let is_for_group = survey.layout == Layout::Replicated;
    let first = |process: &Group| &survey.nodes[process.nodes[0]];
    let resumes = !options.all && RESTART.is_set(session, &survey);
    let mut processes = survey.processes();
    processes.retain(|process| !resumes || PENDING.is_on(session, first(process)) != Ok(false));
    // With the master last, a group fails over only once.
    processes.sort_by_key(|process| is_for_group && first(process).has_slots());
    let outage = outage(session, &survey, &processes);
    if let Some(why) = outage.as_ref().filter(|_| !options.force) {
        return Err(unchanged(format!("{why} See --force.")));
    }
    if resumes {
        say!("An earlier run was interrupted, and this one goes on with it. To begin anew, add --all.");
    }
    say!("Plan: restart {}.", Vec::from_iter(processes.iter().map(|it| &it.name[..])).join(", then "));
    console::report("plan", Vec::from_iter(processes.iter().map(|it| vec![format!("{} restarts", it.name)])));
    if let Some(why) = outage {
        say!("{why} A master without a successor comes back with only what it has saved.");
    }
    let check = Check::pass(
        session,
        &survey,
        Intent { is_restart: true, is_for_group, ..Intent::default() },
        options.force,
    )?;
    if !console::agrees(options.consent)? {
        return Ok(());
    }
    for mark in [PENDING, RESTART] {
        processes.iter().try_for_each(|process| mark.put_on(session, first(process), true))?;
    }
    let (cast, _) = cast_of(&survey, &[]);
    let mut roll = || {
        for process in &processes {
            say!("{}:", process.name);
            match is_for_group {
                true => restart_member(session, &first(process).line.id, options)?,
                false => restart_one(session, &cast, process, options)?,
            }
        }
        // The masters that the interrupted run had moved are not known. Two machines may be uneven on purpose.
        if resumes && !is_for_group && survey.machines().len() > 2 {
            even_out_votes(session)?;
        }
        // With --force, the operator has accepted that a master loses what it has not saved.
        if options.force { Ok(()) } else { check.verify(session) }
    };
    roll().map_err(|why| format!("{why}\n{AGAIN}"))?;
    say!("Done.");
    Ok(())
}

/// Why clients would not be served while one of the `processes` restarts.
fn outage(session: &Session, survey: &Survey, processes: &[Group]) -> Option<String> {
    if survey.layout == Layout::Replicated {
        let is_enough =
            survey.first_cores().len() > 2 && survey.nodes.iter().any(|it| it.line.master.is_some());
        return (!is_enough)
            .then(|| "This group cannot fail over, which takes a replica and three members.".to_owned());
    }
    if session.links(survey).is_ok_and(|links| links.exist()) {
        let text = "This process replicates through its ingress. Restart the replicas yourself, move the master's role with \
                    SENTINEL FAILOVER, and then restart the former master.";
        return Some(text.to_owned());
    }
    let (cast, members) = cast_of(survey, &[]);
    let masters = processes.iter().flat_map(|process| successors(&members, process).1);
    let names = some_of(&Vec::from_iter(masters.map(|node| cast.nodes[node].1.clone())));
    (!names.is_empty()).then(|| format!("These masters have no replica in another process: {names}."))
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
    restart_process(session, node, options, |_, survey| {
        cast.silence(survey).or_else(|| cast.unrest(survey))
    })?;
    let masters =
        process.nodes.iter().filter(|node| !members[**node].slots.is_empty() && !unprotected.contains(node));
    cast.run(session, &Vec::from_iter(masters.copied().map(Step::Promote))).map(drop)
}

fn restart_member(session: &mut Session, id: &str, options: &Restart) -> Result<()> {
    let survey = group::settle(session, &[])?;
    let node = survey.node(id)?;
    if survey.nodes.iter().any(|it| it.line.master.is_some()) {
        let cores = survey.nodes.iter().filter(|core| core.is_beside(node));
        group::hand_over(session, &Vec::from_iter(cores.map(|core| core.line.id.clone())))?;
    }
    restart_process(session, node, options, |session, survey| group::unrest(session, survey, &[]))
}

/// Restarts the process of `node`, and waits until there is no `unrest`.
fn restart_process(
    session: &mut Session,
    node: &Node,
    options: &Restart,
    unrest: impl Fn(&Session, &Survey) -> Option<String>,
) -> Result<()> {
    let address = &node.line.address;
    let before = Setup::read(session, address);
    let host = Some(&node.line.hostname).filter(|name| !name.is_empty());
    run_command(&options.command, host.unwrap_or(&address.host), address)?;
    let survey = session.wait(|session, survey| {
        let is_old = survey.nodes.iter().any(|it| it.is_beside(node));
        Ok(is_old.then(|| format!("{address} has not restarted")).or_else(|| unrest(session, survey)))
    })?;
    let node = survey.node(&node.line.id).unwrap_or(node);
    match before.and_then(|before| check_kept(session, node, &before)) {
        Err(why) if options.force => say!("Warning: {why}"),
        result => result?,
    }
    say!("  done: {address} has restarted");
    Ok(())
}

/// # Errors
/// The process of `node` has lost something that it had only in memory. Other changes may be the purpose of the restart.
fn check_kept(session: &Session, node: &Node, before: &Setup) -> Result<()> {
    let after = Setup::read(session, &node.line.address)?;
    let (mut lost, users) = (before.names(Subject::User), after.names(Subject::User));
    lost.retain(|user| !users.contains(user));
    // If it has a file, the operator may have deleted them there.
    if !lost.is_empty() && node.info.text("config_file").is_empty() && after.setting("aclfile").is_empty() {
        setup::copy_users(session, before, &node.line.address)?;
        lost.clear();
    }
    let is_off = |name: &&str| before.setting(name) == "yes" && after.setting(name) != "yes";
    let settings = ["appendonly", "synchronous-replication"]
        .into_iter()
        .filter(is_off)
        .map(|name| format!("'{name} yes'"));
    match Vec::from_iter(lost.iter().map(|user| format!("the user {user}")).chain(settings)) {
        lost if lost.is_empty() => Ok(()),
        lost => Err(format!(
            "{} has come back without {}. Set that again with the command 'acl' or 'config', or add --force if it is meant.",
            node.name(),
            some_of(&lost)
        )),
    }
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
