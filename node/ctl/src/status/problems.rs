//! What is wrong, and on which nodes.
//!
//! The health checks are those of the servers (INFO health). This file adds only what a server cannot say about itself.

use std::collections::{BTreeMap, BTreeSet};

use crate::change::Turn;
use crate::setup::{self, Setup, Subject};
use crate::survey::{Layout, Node, Session, Survey, in_parallel};
use crate::{backup, mark};

/// The names of the exit statuses.
pub const STATES: [&str; 3] = ["ok", "warning", "critical"];

/// Advice that does not change the state.
pub const NOTE: usize = 0;
const WARNING: usize = 1;
const CRITICAL: usize = 2;

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub struct Problem {
    /// An index into [`STATES`].
    pub severity: usize,
    pub check: String,
    pub text: String,
}

/// Each with its nodes, as indexes into the survey.
pub type Problems = BTreeMap<Problem, BTreeSet<usize>>;

struct Finder<'a> {
    session: &'a Session,
    survey: &'a Survey,
    found: Problems,
}

pub fn find(session: &Session, survey: &Survey) -> Problems {
    let mut finder = Finder { session, survey, found: Problems::new() };
    finder.add_silence();
    finder.add_health();
    finder.add_layout();
    finder.add_unfinished_work();
    finder.add_differences();
    finder.found
}

impl Finder<'_> {
    /// Adds a problem, unless it `concerns` no node.
    fn add(&mut self, severity: usize, check: &str, text: &str, concerns: impl Fn(&Node) -> bool) {
        for (index, _) in self.survey.nodes.iter().enumerate().filter(|(_, node)| concerns(node)) {
            self.found
                .entry(Problem { severity, check: check.into(), text: text.into() })
                .or_default()
                .insert(index);
        }
    }

    fn add_silence(&mut self) {
        let is_silent = |node: &Node| !node.answers() && !node.refuses_login();
        self.add(CRITICAL, "no_answer", "A master with slots does not answer", |it| {
            is_silent(it) && it.has_slots()
        });
        self.add(WARNING, "no_answer", "A node does not answer", |it| is_silent(it) && !it.has_slots());
        let text = "A node refuses the login, so its state is unknown. Compare its passwords and users with the others";
        self.add(WARNING, "login_refused", text, Node::refuses_login);
    }

    fn add_health(&mut self) {
        let survey = self.survey;
        let mut reported: BTreeMap<(&str, &str), BTreeSet<&str>> = BTreeMap::new();
        for node in &survey.nodes {
            // Redis, Valkey and earlier versions have no health checks.
            let down = (node.info.text("cluster_state") == "fail")
                .then_some(("cluster_down", "critical,The cluster is down"));
            for check in node.info.with_prefix("health_").chain(down) {
                reported.entry(check).or_default().insert(&node.line.id);
            }
        }
        let serves = survey.check_coverage().is_ok()
            && survey.owners().all(|it| it.info.text("cluster_state") == "ok");
        for ((check, value), reporters) in reported {
            let Some((severity, text)) = value.split_once(',') else { continue };
            let Some(severity) = STATES.iter().position(|state| *state == severity) else { continue };
            let nodes = Some(culprits(survey, check)).filter(|nodes| !nodes.is_empty()).unwrap_or(reporters);
            let concerns = |node: &Node| nodes.contains(&node.line.id[..]);
            if serves && ["cluster_down", "slots_unassigned", "group_down"].contains(&check) {
                self.add(WARNING, "not_joined", "A node is not in contact with all masters yet", concerns);
            } else {
                self.add(severity, check, text, concerns);
            }
        }
        let text = "The cluster bus is open to other hosts. Set cluster-secret on all nodes, or use tls-cluster or a firewall";
        self.add(NOTE, "open_bus", text, |node| node.info.text("ringmaster_bus_access") == "open");
        let text = "Cluster bus links have been refused. If a node is unreachable or does not join, compare cluster-secret and see the log";
        self.add(NOTE, "refused_links", text, |node| node.info.number("ringmaster_bus_refused_links") > 0);
    }

    fn add_layout(&mut self) {
        let survey = self.survey;
        if survey.layout == Layout::Sentinel && survey.first_cores().len() == 1 {
            let text = "The master has lost its replicas, so it cannot fail over";
            self.add(WARNING, "no_replica", text, |node| node.answers() && node.has_slots());
        }
        if survey.layout == Layout::Replicated {
            if !survey.owners().any(|node| node.info.text("group_state") == "ok" || node.refuses_login()) {
                self.add(CRITICAL, "no_master", "The group has no master with a majority", Node::answers);
            }
            if let Some(entry) = &survey.outsider {
                self.add(
                    WARNING,
                    "not_a_member",
                    &format!("{entry} is not a member of this group"),
                    Node::has_slots,
                );
            }
        }
        if survey.layout == Layout::Sharded
            && survey.first_cores().iter().any(|node| !node.announces_loopback)
        {
            let text = "A node announces a loopback address to other hosts. Set cluster-announce-ip";
            self.add(WARNING, "loopback", text, |node| node.announces_loopback && node.has_slots());
        }
    }

    fn add_unfinished_work(&mut self) {
        let Finder { session, survey, .. } = *self;
        if backup::is_restoring(session, survey) {
            let text =
                "A restore has not finished, so keys may be missing. If it was interrupted, run it again";
            self.add(WARNING, "unfinished_restore", text, Node::answers);
        }
        if Turn::is_taken(session, survey) {
            self.add(NOTE, "changing", "ringmaster-ctl is making a change", Node::answers);
        } else if mark::CHANGE.is_set(session, survey) {
            let text = "A change of the machines was interrupted. Run the same command again";
            self.add(WARNING, "unfinished_change", text, Node::answers);
        } else if mark::RESTART.is_set(session, survey) {
            self.add(
                NOTE,
                "unfinished_restart",
                "A rolling restart was interrupted. Run it again",
                Node::answers,
            );
        }
    }

    fn add_differences(&mut self) {
        let mut firsts = self.survey.first_cores();
        firsts.retain(|node| node.member.text("role") != "witness");
        if firsts.len() < 2 {
            return;
        }
        let mut setups = Vec::new();
        for (first, setup) in
            firsts.iter().zip(in_parallel(&firsts, |it| Setup::read(self.session, &it.line.address)))
        {
            match setup {
                Ok(setup) => setups.push(setup),
                Err(_) => {
                    self.add(NOTE, "not_compared", "The settings cannot be read", |it| it.is_beside(first))
                }
            }
        }
        for difference in setup::differences(&setups) {
            let severity = if difference.subject == Subject::Setting { NOTE } else { WARNING };
            let odd =
                Vec::from_iter(firsts.iter().filter(|first| difference.machines.contains(&first.name())));
            let concerns = |node: &Node| odd.iter().any(|first| node.is_beside(first));
            self.add(severity, "machines_differ", difference.text.trim_end_matches('.'), concerns);
        }
        let is_split =
            self.survey.master().is_ok_and(|first| !self.survey.owners().all(|it| it.is_beside(first)));
        if is_split && setups.iter().any(|setup| !setup.index_names().is_empty()) {
            self.add(
                WARNING,
                "search_down",
                "Searches fail, because a master is Redis, Valkey or an older Ringmaster",
                |node| node.answers() && node.has_slots() && !node.info.searches_cluster(),
            );
        }
    }
}

/// The IDs of the nodes that a check is about, for those that every node reports for the whole cluster.
fn culprits<'a>(survey: &'a Survey, check: &str) -> BTreeSet<&'a str> {
    let id = |node: &'a Node| &node.line.id[..];
    match check {
        _ if survey.layout != Layout::Sharded => BTreeSet::new(),
        "half_of_votes" => {
            let machines = survey
                .machines()
                .into_iter()
                .map(|it| Vec::from_iter(it.nodes.iter().map(|node| &survey.nodes[*node])));
            let has_half = |nodes: &Vec<&Node>| {
                nodes.iter().filter(|it| it.has_slots()).count() * 2 >= survey.owners().count()
            };
            machines.filter(has_half).flatten().map(id).collect()
        }
        "shard_without_replica" => {
            let replicas = survey.nodes.iter().filter(|node| node.answers());
            let covered = BTreeSet::from_iter(replicas.filter_map(|node| node.line.master.as_deref()));
            survey.owners().map(id).filter(|id| !covered.contains(id)).collect()
        }
        "nodes_failing" => survey
            .nodes
            .iter()
            .flat_map(|node| &node.view)
            .filter(|line| line.is_suspected)
            .map(|line| &line.id[..])
            .collect(),
        _ => BTreeSet::new(),
    }
}
