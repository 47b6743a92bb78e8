//! The check before every change, and the verification after it.
//!
//! Both apply the same `rules` to what each process had, and to what it has: by the plan at first, and in fact at the end.

mod memory;
mod rules;
mod share;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use memory::Sizes;
use serde_json::json;
pub use share::{Share, Shares, forecast, present};

use crate::console::report;
use crate::setup::Setup;
use crate::survey::{Layout, Links, Node, Session, Survey, in_parallel};
use crate::{Result, mark};

/// How long a replica may lag before the verification fails.
const SETTLING: Duration = Duration::from_secs(3);

/// What a change is going to do.
#[derive(Default)]
pub struct Intent {
    /// The shares after each stage.
    pub stages: Vec<Shares>,
    /// The IDs of the nodes that first get the users and functions.
    pub newcomers: Vec<String>,
    pub leaving: Vec<String>,
    pub is_for_group: bool,
    /// Replicas take over only while their masters restart.
    pub is_restart: bool,
}

/// A process that answers.
struct Process<'a> {
    name: String,
    cores: Vec<&'a Node>,
    setup: Setup,
    before: Share,
    after: Share,
    /// The most memory that it is expected to use.
    peak: u64,
    is_new: bool,
    leaves: bool,
}

/// What the rules look at.
struct Situation<'a> {
    session: &'a Session,
    check: &'a Check,
    processes: Vec<Process<'a>>,
    is_done: bool,
}

/// What the application uses, as found before the change.
#[derive(Default)]
struct Usage {
    indexes: BTreeSet<String>,
    last_database: u64,
    /// It evicts keys all the time.
    is_full_cache: bool,
}

enum Finding {
    /// What would break, and the way that works.
    Risk(String, String),
    Warning(String),
}

/// A check that has passed.
pub struct Check {
    intent: Intent,
    before: Shares,
    usage: Usage,
    links: Result<Links>,
    resumes: bool,
    /// The rules that `--force` has overridden.
    overridden: BTreeSet<&'static str>,
}

impl Process<'_> {
    fn sum(&self, field: &str) -> u64 {
        self.cores.iter().map(|core| core.info.number(field)).sum()
    }

    fn used(&self) -> u64 {
        self.sum("used_memory").saturating_sub(self.sum("mem_not_counted_for_evict"))
    }

    fn limit(&self) -> u64 {
        self.cores[0].info.memory_limit()
    }
}

impl Usage {
    fn of(processes: &[Process]) -> Usage {
        let serving = || processes.iter().filter(|it| !it.before.served.is_empty());
        let databases = serving().flat_map(|it| &it.cores).flat_map(|core| core.info.with_prefix("db"));
        Usage {
            indexes: serving().flat_map(|it| it.setup.index_names()).collect(),
            last_database: databases.filter_map(|(number, _)| number.parse().ok()).max().unwrap_or(0),
            is_full_cache: serving().any(|it| it.sum("evicted_keys") > 0 && it.used() > it.limit() / 10 * 9),
        }
    }
}

impl Check {
    /// `survey` has the nodes that are still to join, too.
    ///
    /// # Errors
    /// The change would break something.
    pub fn pass(session: &Session, survey: &Survey, intent: Intent, force: bool) -> Result<Check> {
        let (links, resumes) = (session.links(survey), mark::CHANGE.is_set(session, survey));
        let layout = match survey.layout {
            Layout::Single if survey.owners().any(Node::is_in_group) => Layout::Replicated,
            Layout::Single if links.as_ref().is_ok_and(Links::exist) => Layout::Sentinel,
            layout => layout,
        };
        report("layout", layout.name());
        let (usage, overridden) = Default::default();
        let mut check = Check { intent, before: present(survey), usage, links, resumes, overridden };
        let processes = check.read(session, survey, check.intent.stages.last().unwrap_or(&check.before));
        let processes = processes.map(|mut processes| {
            check.usage = Usage::of(&processes);
            check.estimate_peaks(session, survey, &mut processes);
            processes
        });
        let (mut risks, mut text) = (Vec::new(), String::new());
        for (rule, finding) in check.apply_rules(session, processes, false) {
            match finding {
                Finding::Warning(what) => say!("Warning: {what}"),
                Finding::Risk(what, way) => {
                    text += &format!("  {what}\n    {way}\n");
                    risks.push(json!({ "check": rule, "text": what, "advice": way }));
                    check.overridden.insert(rule);
                }
            }
        }
        report("risks", risks);
        if !text.is_empty() && !force {
            return Err(format!(
                "This change is not safe:\n{text}Nothing was changed. To go on anyway, add --force."
            ));
        } else if !text.is_empty() {
            say!("Warning: --force accepts these risks:\n{text}");
        }
        Ok(check)
    }

    /// # Errors
    /// Something is broken that the operator has not accepted.
    pub fn verify(&self, session: &mut Session) -> Result<()> {
        let start = Instant::now();
        session.wait(|session, survey| {
            super::check_ready(survey, &self.intent.leaving)?;
            let findings = self.apply_rules(session, self.read(session, survey, &present(survey)), true);
            let text = String::from_iter(findings.into_iter().filter_map(|(rule, finding)| match finding {
                Finding::Risk(what, way) if !self.overridden.contains(rule) => {
                    Some(format!("\n  {what}\n    {way}"))
                }
                _ => None,
            }));
            match text.is_empty() {
                true => Ok(survey.check_coverage().err()),
                false if start.elapsed() < SETTLING => {
                    Ok(Some(format!("verifying for {:.0?}", start.elapsed())))
                }
                false => Err(format!("The verification has failed, so no running server was removed:{text}")),
            }
        })?;
        report("verified", true);
        Ok(())
    }

    /// The number of evicted keys of each node whose process gains data. If it rises, the estimate was too low.
    pub fn evictions(&self, survey: &Survey) -> BTreeMap<String, u64> {
        let is_watched = !self.usage.is_full_cache && !self.overridden.contains(rules::MEMORY);
        let gains = |id: &String| {
            let mut shares =
                self.intent.stages.iter().filter_map(|stage| stage.get(id).zip(self.before.get(id)));
            shares.any(|(after, before)| !after.gained(before).is_empty())
        };
        let processes = survey
            .processes()
            .into_iter()
            .filter(|it| is_watched && gains(&survey.nodes[it.nodes[0]].line.id));
        let nodes = processes.flat_map(|process| process.nodes).map(|node| &survey.nodes[node]);
        nodes.map(|node| (node.line.id.clone(), node.info.number("evicted_keys"))).collect()
    }

    fn read<'a>(&self, session: &Session, survey: &'a Survey, after: &Shares) -> Result<Vec<Process<'a>>> {
        let mut groups = survey.processes();
        groups.retain(|group| survey.nodes[group.nodes[0]].answers());
        let processes = in_parallel(&groups, |group| {
            let cores = Vec::from_iter(group.nodes.iter().map(|node| &survey.nodes[*node]));
            let (id, setup) = (&cores[0].line.id, Setup::read(session, &cores[0].line.address)?);
            let [before, after] = [&self.before, after].map(|it| it.get(id).cloned().unwrap_or_default());
            let (is_new, leaves) = (self.intent.newcomers.contains(id), self.intent.leaving.contains(id));
            let process =
                Process { name: group.name.clone(), cores, setup, before, after, peak: 0, is_new, leaves };
            Ok(Process { peak: process.used(), ..process })
        });
        processes.into_iter().collect()
    }

    fn estimate_peaks(&self, session: &Session, survey: &Survey, processes: &mut [Process]) {
        let sizes = std::cell::LazyCell::new(|| Sizes::estimate(session, survey));
        for process in processes {
            let shares = self.intent.stages.iter().filter_map(|stage| stage.get(&process.cores[0].line.id));
            let growth = |share| sizes.of(share).saturating_sub(sizes.of(&process.before));
            process.peak += shares.map(growth).max().unwrap_or(0);
        }
    }

    fn apply_rules(
        &self,
        session: &Session,
        processes: Result<Vec<Process>>,
        is_done: bool,
    ) -> Vec<(&'static str, Finding)> {
        let situation = match processes {
            Ok(processes) => Situation { session, check: self, processes, is_done },
            Err(why) => {
                let what = format!("The machines cannot be compared: {why}");
                return vec![(
                    "access",
                    Finding::Risk(what, "The user needs CONFIG, ACL and FUNCTION.".to_owned()),
                )];
            }
        };
        rules::ALL
            .iter()
            .flat_map(|(name, rule)| rule(&situation).into_iter().map(|it| (*name, it)))
            .collect()
    }
}
