//! Changes the members of a replicated group, or makes one of a single process.
//!
//! New members are in sync before old ones leave, so the group never has fewer copies than at the end.

use std::time::Instant;

use super::Roster;
use super::check::{Check, Intent, Share, present};
use super::steps::FAILOVER_RETRY;
use crate::Result;
use crate::console::{counted, report};
use crate::survey::{Layout, Node, Session, Survey};

fn is_witness(session: &Session, node: &Node) -> bool {
    session.setting(&node.line.address, "cluster-witness").is_some_and(|value| value == "yes")
}

/// Shows the plan. `None` if there is nothing to do.
pub fn plan(session: &Session, roster: &Roster, replicas: Option<u8>) -> Result<Option<Intent>> {
    let Roster { all, joining, leaving, .. } = roster;
    let master = all.master()?;
    if all.layout == Layout::Sharded || session.ingress_of(&master.line.address, &master.info).is_none() {
        return Err(
            "Only one process with all slots and an ingress-port can become a replicated group.".to_owned()
        );
    }
    let firsts = all.all_first_cores().into_iter();
    let (going, staying): (Vec<&Node>, Vec<&Node>) = firsts.partition(|node| leaving.contains(&node.line.id));
    let holders = Vec::from_iter(staying.iter().filter(|node| !is_witness(session, node)));
    let next = holders.iter().find(|node| node.has_slots()).or(holders.first());
    let next = next.ok_or("No machine would be left that has the data.")?;
    if replicas.is_some_and(|wanted| usize::from(wanted) + 1 != holders.len()) {
        return Err(format!(
            "The master of this group would have {}. Leave out --replicas.",
            counted(holders.len() - 1, "replica")
        ));
    }
    let mut steps = Vec::new();
    if all.layout != Layout::Replicated {
        steps.push(format!("{} becomes the master of a replicated group", master.name()));
    }
    let is_joining = |node: &Node| {
        joining.contains(&node.line.id) || node.member.number("voter") == 0 && !node.has_slots()
    };
    for node in staying.iter().filter(|node| is_joining(node)) {
        steps.push(format!(
            "{} joins as a {}",
            node.name(),
            if is_witness(session, node) { "witness" } else { "replica" }
        ));
    }
    if leaving.contains(&master.line.id) {
        steps.push(format!("{} hands over to a replica", master.name()));
    }
    steps.extend(
        going.iter().map(|it| {
            format!("{} leaves{}", it.name(), if it.answers() { ", and is shut down" } else { "" })
        }),
    );
    report("plan", Vec::from_iter(steps.chunks(1)));
    if steps.is_empty() {
        say!("Nothing to do: the group has {}.", counted(staying.len(), "member"));
        return Ok(None);
    }
    say!("Plan:\n  {}\n", steps.join("\n  "));
    if staying.len() == 2 {
        say!(
            "Warning: Two members cannot fail over, and stop if either is lost. Add a third, which may be a witness."
        );
    }
    for node in going.iter().filter(|node| node.answers()) {
        say!("Warning: The clients of {} must be able to reconnect to another member.", node.name());
    }
    let mut shares = present(all);
    shares.retain(|id, _| !leaving.contains(id));
    shares
        .extend(holders.iter().map(|it| (it.line.id.clone(), Share::everything(it.line.id == next.line.id))));
    Ok(Some(Intent { stages: vec![shares], ..roster.intent() }))
}

pub fn carry_out(session: &mut Session, roster: &Roster, removed: &[String], check: &Check) -> Result<()> {
    let Roster { all, joining, leaving, .. } = roster;
    if all.layout != Layout::Replicated {
        session.call(&all.master()?.line.address, &["GROUP", "CREATE"])?;
    }
    let firsts = || all.all_first_cores().into_iter();
    let (running, lost): (Vec<&Node>, Vec<&Node>) =
        firsts().filter(|it| leaving.contains(&it.line.id)).partition(|it| it.answers());
    // First, because they make the majority larger without being part of it.
    lost.iter().try_for_each(|node| dismiss(session, node))?;
    for node in firsts().filter(|node| joining.contains(&node.line.id)) {
        let (address, bus_port) = (&node.line.address, node.info.text("ringmaster_bus_port"));
        session.wait(|session, survey| {
            let add = || {
                tell_master(
                    session,
                    survey,
                    &["GROUP", "ADD", &address.host, &address.port.to_string(), bus_port],
                )
            };
            let state =
                || format!("{address} has yet to join (is its bus port {bus_port} open? See its log)");
            Ok(survey.index_of(&node.line.id).is_none().then(|| add().err().unwrap_or_else(state)))
        })?;
        say!("  done: {address} has joined");
    }
    settle(session, leaving)?;
    crate::save::masters(session)?;
    check.verify(session)?;
    hand_over(session, leaving)?;
    running.iter().try_for_each(|node| dismiss(session, node))?;
    let survey = settle(session, &[])?;
    for node in roster.former_members(session, &survey, removed) {
        // It ends without a reply.
        let reply = session
            .connect(&node.line.address, session.patience)
            .and_then(|mut it| it.try_call(&["SHUTDOWN"]));
        if let Ok(refusal) = reply {
            return Err(format!(
                "{} has left the group, but refuses SHUTDOWN: {}",
                node.name(),
                refusal.text()
            ));
        }
        say!(
            "{} is shut down, and keeps its files. Disable it, and take it out of cluster-seeds and your clients' settings.",
            node.name()
        );
    }
    Ok(())
}

fn tell_master(session: &Session, survey: &Survey, words: &[&str]) -> Result<()> {
    session.call(&survey.master()?.line.address, words).map(drop)
}

fn dismiss(session: &mut Session, node: &Node) -> Result<()> {
    let id = node.member.text("id");
    session.wait(|session, survey| {
        // The process that became the first member had no ID yet.
        let listed = survey.nodes.iter().find(|it| it.member.text("id") == id || it.line.id == node.line.id);
        Ok(listed.map(|it| {
            let refusal = tell_master(session, survey, &["GROUP", "REMOVE", it.member.text("id")]).err();
            refusal.unwrap_or_else(|| format!("{} is still a member", node.name()))
        }))
    })?;
    say!("  done: {} has left", node.name());
    Ok(())
}

/// What keeps a member that is not `leaving` from voting or taking over.
pub fn unrest(session: &Session, survey: &Survey, leaving: &[String]) -> Option<String> {
    let is_in_sync = |node: &Node| {
        let never_leads = || {
            session.setting(&node.line.address, "cluster-replica-no-failover").is_some_and(|it| it == "yes")
        };
        node.line.master.is_none()
            || node.member.number("ready") == 1
            || node.info.with_prefix("health_replica_").next().is_none() && never_leads()
    };
    let state = |node: &Node| {
        let (name, info) = (node.name(), &node.info);
        if let Some(why) = &node.silence {
            return Some(format!("{name} does not answer ({why})"));
        } else if info.text("group_state") != "ok" {
            return Some(format!("{name} does not serve yet. {}", info.text("group_problem")));
        }
        let size = info.number("used_memory") >> 20;
        (node.member.number("voter") == 0 || !is_in_sync(node)).then(|| {
            format!(
                "{name} is not in sync yet, with {size} MiB on its first core (if that lasts, see its log)"
            )
        })
    };
    let firsts = survey.all_first_cores().into_iter();
    firsts.filter(|node| !leaving.contains(&node.line.id)).find_map(state).or(survey.check_coverage().err())
}

pub fn settle(session: &mut Session, leaving: &[String]) -> Result<Survey> {
    session.wait(|session, survey| Ok(unrest(session, survey, leaving)))
}

/// Has a replica take over, if the master is among the nodes with these `ids`.
pub fn hand_over(session: &mut Session, ids: &[String]) -> Result<()> {
    let mut tried: Option<Instant> = None;
    let survey = session.wait(|session, survey| {
        if survey.master().is_ok_and(|master| !ids.contains(&master.line.id)) {
            return Ok(unrest(session, survey, ids));
        }
        let is_ready = |it: &&Node| {
            it.line.master.is_some() && it.member.number("ready") == 1 && !ids.contains(&it.line.id)
        };
        let Some(next) = survey.first_cores().into_iter().find(is_ready) else {
            return Ok(Some("no replica is ready to take over".to_owned()));
        };
        if tried.is_none_or(|at| at.elapsed() > FAILOVER_RETRY) {
            match session.call(&next.line.address, &["GROUP", "FAILOVER"]) {
                Ok(_) => tried = Some(Instant::now()),
                Err(why) => return Ok(Some(why)),
            }
        }
        Ok(Some(format!("{} replaces its master", next.name())))
    })?;
    if tried.is_some() {
        say!("  done: {} is the master", survey.master()?.name());
    }
    Ok(())
}
