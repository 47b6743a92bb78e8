//! The nodes that join and leave, from the names on the command line.

use super::check::Intent;
use super::{Change, check_ready};
use crate::Result;
use crate::console::{report, some_of};
use crate::mark::Mark;
use crate::setup::{self, Setup};
use crate::survey::{Layout, Line, Node, Session, Survey};

/// The lists have node IDs.
pub struct Roster {
    /// With the nodes that are still to join.
    pub all: Survey,
    pub joining: Vec<String>,
    pub leaving: Vec<String>,
    /// The first cores of the processes that have served nothing yet. Some may have joined through their seeds.
    newcomers: Vec<String>,
    pub is_for_group: bool,
}

fn removal(machine: &str) -> String {
    format!("{machine} leaves")
}

/// Whether an earlier run has begun to remove `machine`. That tells a repeated command from a typo.
pub fn was_named(session: &Session, survey: &Survey, machine: &str) -> bool {
    Mark(&removal(machine)).is_set(session, survey)
}

impl Roster {
    pub fn find(session: &mut Session, mut survey: Survey, change: &Change) -> Result<Roster> {
        let may_recover = (survey.layout == Layout::Replicated || survey.master().is_ok())
            && !survey.nodes.iter().any(Node::refuses_login);
        if survey.check_coverage().is_err() && may_recover {
            // A failover or the last step of a migration may be under way.
            survey = session.wait(|_, survey| Ok(survey.check_coverage().err()))?;
        }
        if survey.master().is_err() && !change.removed.is_empty() {
            return Err("This server has no slots. If it has been removed, connect to a machine that stays."
                .to_owned());
        }
        survey.check_coverage()?;
        let added = added_nodes(session, &survey, change.added)?;
        let is_for_group = survey.layout == Layout::Replicated || added.iter().any(Node::is_in_group);
        if let Some(node) = added.iter().find(|node| is_for_group && !node.is_in_group()) {
            return Err(format!(
                "{} cannot join a group. Start it with 'cluster-layout replicated'.",
                node.name()
            ));
        }
        let leaving = leaving(session, &survey, change.removed, &added)?;
        let mut new =
            Vec::from_iter(added.iter().filter(|node| survey.index_of(&node.line.id).is_none()).cloned());
        // The cores of a future member of a group have all slots, but serve none.
        new.iter_mut().for_each(|node| node.line.slots = Default::default());
        let joining = Vec::from_iter(new.iter().map(|node| node.line.id.clone()));
        let all = Survey { layout: survey.layout, ..Survey::new([survey.nodes, new].concat()) };
        check_ready(&all, &leaving)?;
        let is_newcomer = |first: &&Node| {
            let is_added = added.iter().any(|node| node.is_beside(first));
            let has_role =
                |node: &Node| node.has_slots() || !is_added && (is_for_group || node.line.master.is_some());
            !leaving.contains(&first.line.id)
                && !all.nodes.iter().any(|node| node.is_beside(first) && has_role(node))
        };
        let newcomers =
            all.first_cores().into_iter().filter(is_newcomer).map(|node| node.line.id.clone()).collect();
        report("added", all.names_of(&joining));
        report("removed", all.names_of(&leaving));
        Ok(Roster { all, joining, leaving, newcomers, is_for_group })
    }

    /// That of a plan without steps.
    pub fn intent(&self) -> Intent {
        let (newcomers, leaving) = (self.newcomers.clone(), self.leaving.clone());
        Intent { newcomers, leaving, is_for_group: self.is_for_group, ..Intent::default() }
    }

    /// The named machines that still run as members of this group, although it has removed them.
    pub fn former_members(&self, session: &Session, survey: &Survey, machines: &[String]) -> Vec<Node> {
        let named = machines.iter().flat_map(|machine| session.process_at(machine, usual_port(&self.all)));
        let is_former = |node: &Node| {
            let is_same_group = |master: &Node| master.info.text("group_id") == node.info.text("group_id");
            survey.master().is_ok_and(is_same_group) && survey.index_of(&node.line.id).is_none()
        };
        let mut nodes = Vec::from_iter(
            self.all.first_cores().into_iter().filter(|it| self.leaving.contains(&it.line.id)).cloned(),
        );
        // An earlier run may have been interrupted after their removal.
        nodes.extend(
            named
                .flat_map(|cores| cores.into_iter().next())
                .filter(|it| is_former(it) && !self.leaving.contains(&it.line.id)),
        );
        nodes
    }

    /// Notes the machines that leave, and gives the newcomers the users and functions.
    pub fn prepare(&self, session: &Session, change: &Change) -> Result<()> {
        change.removed.iter().for_each(|machine| Mark(&removal(machine)).put(session, &self.all, true));
        for id in &self.newcomers {
            let (from, to) = (&self.all.master()?.line.address, &self.all.node(id)?.line.address);
            // A member of a group gets the rest with the keys.
            let copy = if self.is_for_group { setup::copy_users } else { setup::copy };
            match Setup::read(session, from).and_then(|model| copy(session, &model, to)) {
                Err(why) if change.options.force => {
                    say!("Warning: {to} may lack users or functions: {why}")
                }
                result => result?,
            }
        }
        Ok(())
    }
}

/// The port of a machine that is named without one.
fn usual_port(survey: &Survey) -> u16 {
    survey.first_cores().iter().map(|node| node.line.address.port).min().unwrap_or(0)
}

/// All cores of these machines. Those that are not in the cluster yet must be empty.
fn added_nodes(session: &Session, survey: &Survey, machines: &[String]) -> Result<Vec<Node>> {
    let (mut nodes, group) = (Vec::<Node>::new(), survey.master()?.info.text("group_id"));
    for machine in machines {
        let cores = session
            .process_at(machine, usual_port(survey))
            .map_err(|why| format!("{machine} cannot be added: {why}"))?;
        let is_foreign = |line: &Line| !line.slots.is_empty() && survey.index_of(&line.id).is_none();
        let is_used = |node: &&Node| match node.is_in_group() {
            true if node.info.text("group_state") != "forming" => {
                node.info.text("group_id") != group || node.info.keys() > 0
            }
            true => node.info.keys() > 0,
            false => node.info.keys() > 0 || node.view.iter().any(is_foreign),
        };
        if let Some(node) = cores.iter().filter(|node| survey.index_of(&node.line.id).is_none()).find(is_used)
        {
            return Err(format!(
                "{} has keys or belongs to another cluster. Start its server with an empty directory, and without \
                 'bootstrap yes' or 'replicaof'.",
                node.name()
            ));
        }
        nodes.retain(|node| cores.iter().all(|core| core.line.id != node.line.id));
        nodes.extend(cores);
    }
    Ok(nodes)
}

fn leaving(session: &Session, survey: &Survey, machines: &[String], added: &[Node]) -> Result<Vec<String>> {
    // Another process has their address, so the operator cannot name them.
    let replaced =
        survey.nodes.iter().filter(|node| node.line.address.host.is_empty() && !machines.is_empty());
    let mut leaving = Vec::from_iter(replaced.map(|node| node.line.id.clone()));
    let has_replaced = !leaving.is_empty();
    for machine in machines {
        let selected = survey.select(machine)?;
        if selected.is_empty() && !was_named(session, survey, machine) {
            // A restart of the other machines takes their marks.
            let is_reset = |core: &Node| {
                core.view.len() == 1 && !core.has_slots() && core.info.number("cluster_current_epoch") > 0
            };
            let cores = session.process_at(machine, usual_port(survey));
            if !cores.is_ok_and(|cores| has_replaced || cores.iter().all(is_reset)) {
                return Err(unknown(session, survey, machine));
            }
        }
        if selected.is_empty() {
            say!("{machine} is not in the cluster, or has been removed already.");
        }
        leaving.extend(selected.into_iter().map(|node| survey.nodes[node].line.id.clone()));
    }
    leaving.retain(|id| added.iter().all(|node| node.line.id != *id));
    leaving.sort();
    leaving.dedup();
    Ok(leaving)
}

fn unknown(session: &Session, survey: &Survey, machine: &str) -> String {
    let names = some_of(&Vec::from_iter(survey.machines().into_iter().map(|machine| machine.name)));
    let way = match session.links(survey).is_ok_and(|links| links.exist()) {
        true => {
            "To replace a replica of an ingress, start the new one with 'replicaof', stop the old one, and run SENTINEL RESET"
        }
        false => "If it has been removed already, 'add' or 'rebalance' does what is left",
    };
    format!("{machine} is not in the cluster, which has {names}. {way}.")
}
