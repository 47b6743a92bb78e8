//! Brings the keys that masters have just received to their disks. The next save point may be an hour away.

use crate::Result;
use crate::survey::{Layout, Node, Session, Survey};

/// Has each process with masters write a snapshot, or waits for its AOF. Warns of those that keep nothing on disk.
pub fn masters(session: &mut Session) -> Result<()> {
    masters_where(session, |_| true)
}

/// The same for some of them.
pub fn masters_where(session: &mut Session, is_meant: fn(&Node) -> bool) -> Result<()> {
    let survey = session.survey()?;
    let mut saving = Vec::new();
    for process in survey.processes() {
        let mut nodes = process.nodes.iter().map(|node| &survey.nodes[*node]).filter(|node| is_meant(node));
        let Some(node) = nodes.find(|node| has_keys(&survey, node) && node.info.number("aof_enabled") == 0)
        else {
            continue;
        };
        match session.call(&node.line.address, &["CONFIG", "GET", "save"])?.items() {
            [_, points] if !points.text().is_empty() => saving.push((node, false)),
            _ => say!("{} has neither an AOF nor save points, so a restart loses its keys.", process.name),
        }
    }
    let advance = |session: &Session, now: &Survey| {
        let mut state = rewrite(now);
        for (node, has_begun) in &mut saving {
            let (name, info) = (node.name(), &now.node(&node.line.id)?.info);
            if info.text("run_id") != node.info.text("run_id") {
                return Err(format!("{name} has stopped or restarted meanwhile."));
            } else if !*has_begun {
                // It is refused while an earlier save runs, which may lack keys.
                let refusal = session.call(&node.line.address, &["BGSAVE"]).err();
                *has_begun = refusal.is_none();
                state = refusal.or(Some(format!("{name} is saving")));
            } else if info.number("rdb_bgsave_in_progress") > 0 {
                let seconds = info.number("rdb_current_bgsave_time_sec");
                state = Some(format!("{name} has been saving for {seconds} s"));
            } else if info.text("rdb_last_bgsave_status") != "ok" {
                return Err(format!("{name} cannot save; its log says why."));
            }
        }
        Ok(state)
    };
    session.wait(advance).map(drop)
}

/// Any replica of a group may be the next master.
fn has_keys(survey: &Survey, node: &Node) -> bool {
    node.has_slots() || survey.layout == Layout::Replicated && node.answers() && node.line.master.is_some()
}

/// After a full synchronization, an AOF has the keys only when its rewrite has ended.
fn rewrite(survey: &Survey) -> Option<String> {
    survey.nodes.iter().filter(|node| has_keys(survey, node) && node.info.number("aof_enabled") > 0).find_map(
        |node| {
            let (name, info) = (node.name(), &node.info);
            if info.number("aof_rewrite_in_progress") + info.number("aof_rewrite_scheduled") == 0 {
                return None;
            }
            Some(format!(
                "{name} has been rewriting its AOF for {} s",
                info.number("aof_current_rewrite_time_sec")
            ))
        },
    )
}
