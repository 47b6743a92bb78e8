//! Changes the machines of a sharded cluster.

use std::time::{Duration, Instant};

use super::check::{Check, Intent, forecast};
use super::steps::Cast;
use super::{Roster, check_ready};
use crate::Result;
use crate::console::{counted, report, some_of, table};
use crate::plan::{self, Member, Plan};
use crate::survey::{Line, Node, Session, Survey, is_loopback};

/// The servers move replicas and masters too, so a plan may have to be made again.
const ROUNDS: usize = 4;

/// The steps of a stage that are listed.
const STEPS_SHOWN: usize = 12;

/// Nodes that leave keep redirecting until no client has needed that for this long, and at most for the limit.
const REDIRECTS_QUIET: Duration = Duration::from_secs(5);
const REDIRECTS_LIMIT: Duration = Duration::from_secs(30);

/// The nodes that answer, as a plan needs them.
pub fn cast_of(survey: &Survey, leaving: &[String]) -> (Cast, Vec<Member>) {
    let machines = survey.machines();
    let places = survey.places(&machines);
    let nodes: Vec<(usize, &Node)> =
        survey.nodes.iter().enumerate().filter(|(_, node)| node.answers()).collect();
    let member = |(index, node): &(usize, &Node)| {
        let is_master = |(_, other): &(usize, &Node)| {
            Some(&other.line.id) == node.line.master.as_ref() && other.line.master.is_none()
        };
        let master = nodes.iter().position(is_master);
        let machine = machines.iter().position(|it| it.nodes.contains(index)).expect("each node is on one");
        Member {
            machine,
            zone: places[machine].zone,
            master,
            is_stranded: master.is_none() && node.line.master.is_some(),
            slots: node.line.slots.clone(),
            leaves: leaving.contains(&node.line.id),
        }
    };
    let names = nodes.iter().map(|(_, node)| (node.line.id.clone(), node.name())).collect();
    (
        Cast { nodes: names, leaving: leaving.to_vec(), evictions: Default::default() },
        nodes.iter().map(member).collect(),
    )
}

/// The present number of replicas for each master.
pub fn replicas(session: &Session, survey: &Survey) -> usize {
    let configured =
        |node: &Node| session.setting(&node.line.address, "cluster-replicas")?.parse::<usize>().ok();
    let of = |owner: &Node| {
        survey.nodes.iter().filter(|it| it.line.master.as_ref() == Some(&owner.line.id)).count()
    };
    let mut counts: Vec<usize> = survey.owners().map(of).collect();
    // A master that has failed and was replaced is still listed as a master.
    for _ in survey.nodes.iter().filter(|node| !node.answers() && node.line.master.is_none()) {
        counts.iter_mut().min().into_iter().for_each(|count| *count += 1);
    }
    survey.owners().filter_map(configured).max().or(counts.into_iter().min()).unwrap_or(0)
}

/// Shows the plan. `None` if there is nothing to do.
pub fn plan(roster: &Roster, replicas: usize) -> Result<Option<Intent>> {
    let Roster { all, joining, leaving, .. } = roster;
    let (cast, members) = cast_of(all, leaving);
    let plan = plan::plan(&members, replicas)?;
    report(
        "plan",
        Vec::from_iter(
            plan.stages.iter().map(|it| Vec::from_iter(it.iter().map(|step| cast.describe(step)))),
        ),
    );
    if plan.stages.is_empty() && leaving.is_empty() && joining.is_empty() {
        say!("Nothing to do: the cluster is even, with {} for each master.", counted(replicas, "replica"));
        return Ok(None);
    }
    show(all, &cast, &members, &plan, joining);
    Ok(Some(Intent { stages: forecast(all, &plan.stages), ..roster.intent() }))
}

fn show(survey: &Survey, cast: &Cast, members: &[Member], plan: &Plan, joining: &[String]) {
    say!("Plan:");
    if !joining.is_empty() {
        say!("  Add {}.", some_of(&survey.names_of(joining)));
    }
    for (number, stage) in (1..).zip(&plan.stages) {
        say!("  Stage {number}:");
        stage.iter().take(STEPS_SHOWN).for_each(|step| say!("    {}", cast.describe(step)));
        if stage.len() > STEPS_SHOWN {
            say!("    and {} more", stage.len() - STEPS_SHOWN);
        }
    }
    if !cast.leaving.is_empty() {
        say!("  Remove {}.", some_of(&survey.names_of(&cast.leaving)));
    }
    let mut rows = vec![["MACHINE", "MASTERS", "REPLICAS", "SLOTS"].map(str::to_owned).to_vec()];
    for (index, machine) in survey.machines().into_iter().enumerate() {
        let here = || members.iter().filter(|member| member.machine == index);
        let sizes =
            || plan.masters.iter().filter(|(node, _)| members[*node].machine == index).map(|(_, size)| size);
        let before = [
            here().filter(|member| !member.slots.is_empty()).count(),
            here().filter(|member| member.master.is_some()).count(),
            here().map(|member| member.slots.len()).sum(),
        ];
        let after = [
            sizes().count(),
            here().filter(|member| !member.leaves).count() - sizes().count(),
            sizes().sum(),
        ];
        let cells = before.iter().zip(after).map(|(before, after)| format!("{before} -> {after}"));
        rows.push([machine.name].into_iter().chain(cells).collect());
    }
    say!("\n{}\n", table(&rows));
}

pub fn carry_out(session: &mut Session, roster: &Roster, replicas: usize, check: &Check) -> Result<()> {
    let Roster { all, leaving, .. } = roster;
    let is_leaving = |node: &&Node| leaving.contains(&node.line.id);
    let staying: Vec<&Node> = all.nodes.iter().filter(|node| !is_leaving(node)).collect();
    let (running, lost): (Vec<&Node>, Vec<&Node>) =
        all.nodes.iter().filter(is_leaving).partition(|node| node.answers());
    // Other servers lack these directives, and do not need them.
    let set =
        |node: &Node, name, value| drop(session.call(&node.line.address, &["CONFIG", "SET", name, value]));
    // In the middle of a change, the layout does not tell the number.
    let number = replicas.to_string();
    all.nodes.iter().filter(|node| node.answers()).for_each(|node| set(node, "cluster-replicas", &number));
    for node in &running {
        [("cluster-role-balance", "off"), ("cluster-seeds", "")]
            .into_iter()
            .for_each(|(name, value)| set(node, name, value));
    }
    // First, because a migration would wait for lost replicas.
    forget(session, &lost)?;
    join(session, &staying)?;
    for round in 1.. {
        let survey = session.survey()?;
        let survey = cast_of(&survey, leaving).0.run(session, &[])?;
        check_ready(&survey, &[])?;
        let (cast, members) = cast_of(&survey, leaving);
        let cast = Cast { evictions: check.evictions(all), ..cast };
        let stages = plan::plan(&members, replicas)?.stages;
        if stages.is_empty() {
            break;
        } else if round > ROUNDS {
            return Err(
                "Something else keeps changing the cluster, such as slot-balance or another operator."
                    .to_owned(),
            );
        }
        stages.iter().try_for_each(|stage| cast.run(session, stage).map(drop))?;
    }
    // The files of the former masters may be the only ones with the keys, and are about to be overwritten.
    crate::save::masters(session)?;
    await_clients(session, &running)?;
    check.verify(session)?;
    remove(session, &running)
}

/// Gives clients time to learn that `nodes` have no slots. After its reset, a node answers with an error, not with MOVED.
fn await_clients(session: &mut Session, nodes: &[&Node]) -> Result<()> {
    let start = Instant::now();
    let (mut redirects, mut since) = (Vec::new(), start);
    let watch = |_: &Session, survey: &Survey| {
        let count =
            |node: &&Node| Some(survey.node(&node.line.id).ok()?.info.text("errorstat_MOVED").to_owned());
        let now = Vec::from_iter(nodes.iter().map(count));
        if now != redirects {
            (redirects, since) = (now, Instant::now());
        }
        let waits =
            !nodes.is_empty() && since.elapsed() < REDIRECTS_QUIET && start.elapsed() < REDIRECTS_LIMIT;
        Ok(waits
            .then(|| format!("clients have had {} s to learn the new masters", start.elapsed().as_secs())))
    };
    session.wait(watch).map(drop)
}

/// Waits until all `nodes` know each other.
fn join(session: &mut Session, nodes: &[&Node]) -> Result<()> {
    let mut has_sent = false;
    let meet = |session: &Session, survey: &Survey| {
        let Some(host) = survey.owners().next() else { return Ok(None) };
        let is_alone = |node: &&&Node| {
            survey.node(&node.line.id).map_or(true, |it| it.view.len() < 2) && !node.has_slots()
        };
        if !std::mem::replace(&mut has_sent, true) {
            for node in nodes.iter().filter(is_alone) {
                introduce(session, host, &node.line)?;
                let is_local = |it: &Node| is_loopback(&it.line.address.host);
                // Redis, Valkey and earlier versions cannot prove the password to a standalone server.
                if [host, node].map(|it| it.info.text("ringmaster_bus_access")) == ["", "password"]
                    && is_local(host) == is_local(node)
                {
                    introduce(session, node, &host.line)?;
                }
            }
        }
        // A node learns its address from the one that meets it, so the first machine has not done that yet.
        let remote =
            survey.nodes.iter().find(|node| node.answers() && !node.announces_loopback && !node.has_slots());
        if let Some((remote, local)) = remote.zip(survey.owners().find(|node| node.announces_loopback))
            && session.setting(&local.line.address, "cluster-announce-ip").is_some_and(|ip| ip.is_empty())
        {
            let seen =
                remote.view.iter().find(|line| line.id == local.line.id && !is_loopback(&line.address.host));
            seen.into_iter().try_for_each(|line| introduce(session, remote, line))?;
            return Ok(Some(format!(
                "{} has yet to learn its address (set cluster-announce-ip)",
                local.name()
            )));
        }
        let unknown = nodes.iter().find(|node| survey.index_of(&node.line.id).is_none());
        Ok(unknown.map(|node| {
            format!("{} has yet to join (is its bus port {} open?)", node.name(), node.line.bus_port)
        }))
    };
    session.wait(meet).map(drop)
}

/// Has `node` meet `other`.
fn introduce(session: &Session, node: &Node, other: &Line) -> Result<()> {
    let [port, bus_port] = [other.address.port, other.bus_port].map(|it| it.to_string());
    session.call(&node.line.address, &["CLUSTER", "MEET", &other.address.host, &port, &bus_port]).map(drop)
}

/// Removes nodes from the tables of all others.
fn forget(session: &mut Session, gone: &[&Node]) -> Result<()> {
    let is_gone = |id: &String| gone.iter().any(|node| node.line.id == *id);
    let forget_all = |session: &Session, survey: &Survey| {
        if let Some(owner) = survey.owners().find(|node| is_gone(&node.line.id)) {
            return Err(format!("{} has got slots meanwhile.", owner.name()));
        }
        let mut state = None;
        for node in survey.nodes.iter().filter(|node| node.answers() && !is_gone(&node.line.id)) {
            for line in node.view.iter().filter(|line| is_gone(&line.id)) {
                // A replica refuses this for its master until it has followed the successor.
                let refusal = session.call(&node.line.address, &["CLUSTER", "FORGET", &line.id]).err();
                state = refusal.or(state).or(Some(format!("{} still knows {}", node.name(), line.id)));
            }
        }
        Ok(state)
    };
    session.wait(forget_all).map(drop)
}

/// Takes running nodes out that have no slots, and whose keys others have.
fn remove(session: &mut Session, nodes: &[&Node]) -> Result<()> {
    let reset = |session: &Session| {
        nodes
            .iter()
            .try_for_each(|node| session.call(&node.line.address, &["CLUSTER", "RESET", "SOFT"]).map(drop))
    };
    // Before they are forgotten, so that they are still found after an interruption. A master may still be deleting keys.
    session.wait(|session, survey| {
        match nodes.iter().find(|it| survey.node(&it.line.id).is_ok_and(Node::has_slots)) {
            Some(owner) => Err(format!("{} has got slots meanwhile.", owner.name())),
            None => Ok(reset(session).err()),
        }
    })?;
    forget(session, nodes)?;
    // They may have been met again in between.
    reset(session)?;
    if !nodes.is_empty() {
        say!(
            "The removed servers are empty now. Stop them, and take them out of cluster-seeds and your clients' settings."
        );
    }
    Ok(())
}
