//! `add`, `remove`, `replace` and `rebalance`. They differ only in which machines join and which leave.
//!
//! - `roster`: finds these machines.
//! - `check`: refuses a plan that would break the application, and verifies the result.
//! - `sharded` with `steps`, and `group`: the plan for each layout, and how it is carried out.
//! - `restart`: the rolling restart.
//! - `turn`: one change at a time.

mod check;
mod group;
mod restart;
mod roster;
mod sharded;
mod steps;
mod turn;

use check::Check;
pub use restart::restart;
use roster::Roster;
pub use turn::Turn;

use crate::cli::{Layout, Server};
use crate::console::{self, unchanged};
use crate::survey::{Address, Node, Session, Survey};
use crate::{Result, mark};

const AGAIN: &str =
    "Run the same command again to go on. If a machine is lost for good, remove or replace it first.";

/// A change of the machines of a cluster.
pub struct Change<'a> {
    pub added: &'a [String],
    pub removed: &'a [String],
    pub options: &'a Layout,
}

impl Change<'_> {
    pub fn run(&self, server: &Server) -> Result<()> {
        let Layout { replicas: wanted, force, consent } = *self.options;
        let (mut session, survey) = self.enter(server).map_err(unchanged)?;
        let session = &mut session;
        let _turn = (!consent.dry_run).then(|| Turn::take(session, &survey)).transpose()?;
        let roster = Roster::find(session, survey, self).map_err(unchanged)?;
        let replicas = wanted.map_or_else(|| sharded::replicas(session, &roster.all), usize::from);
        let plan = if roster.is_for_group {
            group::plan(session, &roster, wanted)
        } else {
            sharded::plan(&roster, replicas)
        };
        let plan = plan.map_err(unchanged)?;
        let has_steps = plan.is_some();
        let check = Check::pass(session, &roster.all, plan.unwrap_or_else(|| roster.intent()), force)?;
        if consent.dry_run || has_steps && !console::agrees(consent)? {
            return Ok(());
        }
        let mut carry_out = || {
            mark::CHANGE.put(session, &roster.all, true);
            if has_steps || consent.yes {
                roster.prepare(session, self)?;
            }
            match roster.is_for_group {
                true => group::carry_out(session, &roster, self.removed, &check),
                false if has_steps => sharded::carry_out(session, &roster, replicas, &check),
                // An earlier run may have been interrupted only here.
                false => crate::save::masters(session).and_then(|()| check.verify(session)),
            }
        };
        carry_out().map_err(|why| format!("{why}\n{AGAIN}"))?;
        mark::CHANGE.put(session, &roster.all, false);
        if has_steps {
            say!("Done.");
        }
        Ok(())
    }

    /// Finds the cluster. If an earlier run of `replace` has removed the machine of the command line, the new one knows it.
    fn enter(&self, server: &Server) -> Result<(Session, Survey)> {
        let enter = |host: &str, port| {
            let mut session = Session::open_at(server, host, port)?;
            // Each member of a group divides the slots among its own cores.
            session.ignores_group = self.added.is_empty() && self.removed.is_empty();
            session.survey().map(|survey| (session, survey))
        };
        let given = enter(&server.host, server.port);
        if let ([old], [new]) = (self.removed, self.added)
            && !given.as_ref().is_ok_and(|(_, survey)| survey.owners().any(Node::answers))
            && let (host, port) = Address::split(new)?
            && let Ok((session, survey)) = enter(&host, port.unwrap_or(server.port))
            && roster::was_named(&session, &survey, old)
        {
            return Ok((session, survey));
        }
        given
    }
}

/// # Errors
/// The cluster has a fault that the change does not mend.
fn check_ready(survey: &Survey, leaving: &[String]) -> Result<()> {
    for node in &survey.nodes {
        // It runs, so it must not be taken for lost.
        if let Some(why) = node.silence.as_ref().filter(|_| node.refuses_login()) {
            return Err(format!(
                "{} refuses the login ({why}). Give it the same user, or stop it.",
                node.name()
            ));
        }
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
