//! `add`, `remove`, `replace` and `rebalance`. They differ only in which machines join and which leave.
//!
//! - `steps`: carries out a plan.
//! - `restart`: the rolling restart.
//! - `turn`: one change at a time.

mod restart;
mod steps;
mod turn;

use std::net::IpAddr;
use std::time::{Duration, Instant};

pub use restart::restart;
use steps::Cast;
use turn::Turn;

use crate::Result;
use crate::cli::Layout;
use crate::console::{self, counted, some_of, table};
use crate::plan::{self, Member, Plan};
use crate::survey::{Node, Session, Survey};

/// The servers move replicas and masters too, so a plan may have to be made again.
const ROUNDS: usize = 4;

/// The steps of a stage that are listed.
const STEPS_SHOWN: usize = 12;

/// Nodes that leave keep redirecting until no client has needed that for this long, and at most for the limit.
const REDIRECTS_QUIET: Duration = Duration::from_secs(5);
const REDIRECTS_LIMIT: Duration = Duration::from_secs(30);

const AGAIN: &str =
    "Run the same command again to go on. If a machine is lost for good, remove or replace it first.";

/// A change of the machines of a cluster.
pub struct Change<'a> {
    pub added: &'a [String],
    pub removed: &'a [String],
    pub options: &'a Layout,
}

/// The nodes that answer, as a plan needs them.
fn cast_of(survey: &Survey, leaving: &[String]) -> (Cast, Vec<Member>) {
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
    (Cast { nodes: names, leaving: leaving.to_vec() }, nodes.iter().map(member).collect())
}

impl Change<'_> {
    pub fn run(&self, session: &mut Session) -> Result<()> {
        let mut survey = session.survey()?;
        let _turn = (!self.options.consent.dry_run).then(|| Turn::take(session, &survey)).transpose()?;
        if survey.check_coverage().is_err() && survey.owners().next().is_some() {
            // A failover or the last step of a migration may be under way.
            survey = session.wait(|_, survey| Ok(survey.check_coverage().err()))?;
        }
        survey.check_coverage()?;
        let replicas = self.replicas(session, &survey)?;
        let added = self.added_nodes(session, &survey)?;
        let leaving = self.leaving(&survey, &added)?;
        let joining: Vec<Node> =
            added.into_iter().filter(|node| survey.index_of(&node.line.id).is_none()).collect();
        let all = Survey::new([&survey.nodes[..], &joining].concat());
        check_ready(&all, &leaving)?;
        let (cast, members) = cast_of(&all, &leaving);
        let plan = plan::plan(&members, replicas)?;
        if plan.stages.is_empty() && leaving.is_empty() && joining.is_empty() {
            say!(
                "Nothing to do: the cluster is even, with {} for each master.",
                counted(replicas, "replica")
            );
            // An earlier run may have failed only at this step.
            return if self.options.consent.dry_run { Ok(()) } else { crate::save::masters(session) };
        }
        show(&all, &cast, &members, &plan, &joining);
        if console::agrees(self.options.consent)? {
            carry_out(session, &all, &leaving, replicas).map_err(|why| format!("{why}\n{AGAIN}"))?;
            say!("Done.");
        }
        Ok(())
    }

    /// The number of replicas for each master.
    fn replicas(&self, session: &Session, survey: &Survey) -> Result<usize> {
        if let Some(replicas) = self.options.replicas {
            return Ok(replicas.into());
        }
        let configured = |node: &Node| {
            let reply = session.call(&node.line.address, &["CONFIG", "GET", "cluster-replicas"]).ok()?;
            reply.items().get(1)?.text().parse::<usize>().ok()
        };
        let of = |owner: &Node| {
            survey.nodes.iter().filter(|it| it.line.master.as_ref() == Some(&owner.line.id)).count()
        };
        let mut counts: Vec<usize> = survey.owners().map(of).collect();
        // A master that has failed and was replaced is still listed as a master.
        for _ in survey.nodes.iter().filter(|node| !node.answers() && node.line.master.is_none()) {
            counts.iter_mut().min().into_iter().for_each(|count| *count += 1);
        }
        Ok(survey.owners().filter_map(configured).max().or(counts.into_iter().min()).unwrap_or(0))
    }

    /// All cores of the added machines. Those that are not in the cluster yet must be empty.
    fn added_nodes(&self, session: &Session, survey: &Survey) -> Result<Vec<Node>> {
        let usual_port =
            survey.nodes.iter().filter(|it| it.answers()).map(|it| it.line.address.port).min().unwrap_or(0);
        let mut nodes: Vec<Node> = Vec::new();
        for machine in self.added {
            let cores = session
                .process_at(machine, usual_port)
                .map_err(|why| format!("{machine} cannot be added: {why}"))?;
            let is_new = |node: &&Node| survey.index_of(&node.line.id).is_none();
            let is_foreign =
                |line: &crate::survey::Line| !line.slots.is_empty() && survey.index_of(&line.id).is_none();
            if let Some(node) =
                cores.iter().filter(is_new).find(|it| it.info.keys() > 0 || it.view.iter().any(is_foreign))
            {
                return Err(format!(
                    "{} has keys or belongs to another cluster. Start its server with an empty directory, and without \
                     'bootstrap yes'.",
                    node.name()
                ));
            }
            nodes.retain(|node| cores.iter().all(|core| core.line.id != node.line.id));
            nodes.extend(cores);
        }
        Ok(nodes)
    }

    /// The IDs of the nodes that leave.
    fn leaving(&self, survey: &Survey, added: &[Node]) -> Result<Vec<String>> {
        let mut leaving = Vec::new();
        for machine in self.removed {
            let selected = survey.select(machine)?;
            if selected.is_empty() {
                say!("{machine} is not in the cluster, or has been removed already.");
            }
            leaving.extend(selected.into_iter().map(|node| &survey.nodes[node].line.id));
        }
        // Another process has their address, so the operator cannot name them.
        let replaced =
            survey.nodes.iter().filter(|node| node.line.address.host.is_empty() && !self.removed.is_empty());
        leaving.extend(replaced.map(|node| &node.line.id));
        leaving.retain(|id| added.iter().all(|node| node.line.id != **id));
        leaving.sort();
        leaving.dedup();
        Ok(leaving.into_iter().cloned().collect())
    }
}

/// # Errors
/// The cluster has a fault that the change does not mend.
fn check_ready(survey: &Survey, leaving: &[String]) -> Result<()> {
    for node in &survey.nodes {
        if let Some(why) = node.silence.as_ref().filter(|_| !leaving.contains(&node.line.id)) {
            return Err(format!(
                "{} does not answer ({why}). Start it again, or remove or replace its machine.",
                node.name()
            ));
        }
        if node.line.has_open_slots {
            return Err(format!(
                "{} is moving a slot key by key. Let that end, or run 'redis-cli --cluster fix'.",
                node.name()
            ));
        }
    }
    Ok(())
}

fn show(survey: &Survey, cast: &Cast, members: &[Member], plan: &Plan, joining: &[Node]) {
    let names = |nodes: &mut dyn Iterator<Item = &Node>| some_of(&Vec::from_iter(nodes.map(Node::name)));
    say!("Plan:");
    if !joining.is_empty() {
        say!("  Add {}.", names(&mut joining.iter()));
    }
    for (number, stage) in (1..).zip(&plan.stages) {
        say!("  Stage {number}:");
        stage.iter().take(STEPS_SHOWN).for_each(|step| say!("    {}", cast.describe(step)));
        if stage.len() > STEPS_SHOWN {
            say!("    and {} more", stage.len() - STEPS_SHOWN);
        }
    }
    if !cast.leaving.is_empty() {
        say!(
            "  Remove {}.",
            names(&mut survey.nodes.iter().filter(|node| cast.leaving.contains(&node.line.id)))
        );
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

/// `all` has the nodes that are still to join, too.
fn carry_out(session: &mut Session, all: &Survey, leaving: &[String], replicas: usize) -> Result<()> {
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
                introduce(session, host, node)?;
                let is_local =
                    |it: &Node| it.line.address.host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
                // Redis, Valkey and earlier versions cannot prove the password to a standalone server.
                if [host, node].map(|it| it.info.text("ringmaster_bus_access")) == ["", "password"]
                    && is_local(host) == is_local(node)
                {
                    introduce(session, node, host)?;
                }
            }
        }
        let unknown = nodes.iter().find(|node| survey.index_of(&node.line.id).is_none());
        Ok(unknown.map(|node| {
            format!("{} has yet to join (is its bus port {} open?)", node.name(), node.line.bus_port)
        }))
    };
    session.wait(meet).map(drop)
}

/// Has `node` meet `other`.
fn introduce(session: &Session, node: &Node, other: &Node) -> Result<()> {
    let [port, bus_port] = [other.line.address.port, other.line.bus_port].map(|it| it.to_string());
    session
        .call(&node.line.address, &["CLUSTER", "MEET", &other.line.address.host, &port, &bus_port])
        .map(drop)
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
