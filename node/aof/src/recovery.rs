//! Finds the latest state that the logs of all cores have reached together.
//!
//! A crash leaves each log at another point. Whatever needs a position that another log lacks is cut off, with all that
//! follows it, and that can make further cuts necessary. No reply has told of these commands, unless the fsync policy
//! allows their loss. A log that lacks more than a crash can take is not cut to, but reported.

use crate::history::{History, Place, Reach, Run};
use crate::marks::{Anchor, Relation};

/// The log of one core.
#[derive(Debug)]
pub struct Member<'a> {
    /// Its marks.
    pub history: &'a History,
    /// The node ID of the core.
    pub node: &'a str,
    /// The data of the process is incomplete without it.
    pub is_needed: bool,
    /// It had stopped getting the writes of its core, so that other logs may refer to positions beyond its end.
    pub is_outdated: bool,
}

/// What may have happened to the logs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Trust {
    /// Only a crash. With this ID of the kernel's present boot, which is 0 if unknown, a kill differs from a power failure.
    Crash(u64),
    /// Their ends may have been lost in any way.
    Rewind,
}

/// Why the logs do not belong together.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Mismatch {
    /// The log of `core` lacks the `run` of the log of `witness`. It has the run `found`, if any.
    #[allow(missing_docs)]
    OtherRun { core: u16, found: Option<Anchor>, witness: u16, run: u64 },
    /// The log of `core` lacks `bytes` of commands that it once had, as the log of `witness` shows.
    #[allow(missing_docs)]
    Short { core: u16, witness: u16, bytes: u64 },
    /// The log of `core` would have to end before a rewrite or a slot move that has taken place.
    #[allow(missing_docs)]
    Fixed { core: u16 },
}

/// For each log, the place at which it must be cut, if any.
///
/// # Errors
/// The logs do not belong together.
pub fn recover(members: &[Member<'_>], trust: Trust) -> Result<Vec<Option<Place>>, Mismatch> {
    let Some(id) = common_run(members)? else { return Ok(vec![None; members.len()]) };
    let runs: Vec<Option<&Run>> =
        (0..).zip(members).map(|(core, member)| member.run(core, Some(id))).collect();
    let mut ends: Vec<Reach> = runs.iter().map(|run| run.map_or(Reach::at(0), |run| run.end)).collect();
    let missing = |ends: &[Reach], core: u16, needed: Reach| {
        let (core, run) = (usize::from(core), (*runs.get(usize::from(core))?)?);
        // An outdated log still passes a cut on, because its writes stand for those before them.
        let needed = if members[core].is_outdated { needed.within(run.end) } else { needed };
        Some(ends[core].lack(needed)).filter(|bytes| *bytes > 0)
    };
    let present = || (0..).zip(&runs).filter_map(|(core, run)| Some((core, (*run)?)));
    if let Trust::Crash(boot) = trust {
        for (witness, run) in present() {
            let is_same_boot = boot != 0 && run.anchor.as_ref().is_some_and(|anchor| anchor.boot == boot);
            let written = run.greatest(Relation::After).filter(|_| is_same_boot);
            for (core, position) in written.chain(run.greatest(Relation::Safe)) {
                if let Some(bytes) = missing(&ends, core, position) {
                    return Err(Mismatch::Short { core, witness, bytes });
                }
            }
        }
    }
    let mut cuts: Vec<Option<Place>> = runs.iter().map(|run| run.and_then(|run| run.gap)).collect();
    // For each log that is cut, the one whose lack of so many bytes has led to it.
    let mut causes: Vec<Option<(u16, u64)>> = vec![None; runs.len()];
    let mut is_stable = false;
    while !std::mem::replace(&mut is_stable, true) {
        for (core, run) in present().map(|(core, run): (u16, _)| (usize::from(core), run)) {
            let mut kept = run.needs.iter().take_while(|need| cuts[core].is_none_or(|cut| need.place < cut));
            let unmet = |(core, needed)| Some((core, missing(&ends, core, needed)?));
            if let Some((need, lack)) = kept.find_map(|need| Some((need, need.each().find_map(unmet)?))) {
                causes[core] = causes[usize::from(lack.0)].or(Some(lack));
                (cuts[core], ends[core], is_stable) = (Some(need.place), need.reached, false);
            }
        }
    }
    let mut fixed = present().flat_map(|(_, run)| run.greatest(Relation::Fixed));
    if let Some((core, _)) = fixed.find(|(core, position)| missing(&ends, *core, *position).is_some()) {
        return Err(Mismatch::Fixed { core });
    }
    // A history forgets the needs that are safe, so no cut could follow them.
    for (witness, run) in present().filter(|_| trust != Trust::Rewind) {
        let lost = run.greatest(Relation::Safe).filter(|(core, safe)| missing(&ends, *core, *safe).is_some());
        let mut causes = lost.filter_map(|(core, _)| causes[usize::from(core)]);
        if let Some((core, bytes)) = causes.find(|(core, _)| !members[usize::from(*core)].is_outdated) {
            return Err(Mismatch::Short { core, witness, bytes });
        }
    }
    Ok(cuts)
}

impl Member<'_> {
    /// What this log has of the run `id`, as the log of `core`. `None` names what was written without marks.
    fn run(&self, core: u16, id: Option<u64>) -> Option<&Run> {
        let is_it = |run: &&Run| {
            run.anchor.as_ref().map(|anchor| (anchor.run, anchor.core)) == id.map(|id| (id, core))
        };
        self.history.runs.iter().find(is_it)
    }

    /// The last run that has more than its anchor.
    fn used(&self) -> Option<&Anchor> {
        self.history.runs[0].anchor.as_ref()
    }

    /// Whether it can be the log of `core` in the run of `anchor`.
    fn fits(&self, core: u16, anchor: &Anchor) -> bool {
        self.run(core, Some(anchor.run)).is_some() || core >= anchor.cores && self.used().is_none()
    }
}

/// The last run that all needed logs have. `None` if they were written without marks.
fn common_run(members: &[Member<'_>]) -> Result<Option<u64>, Mismatch> {
    let needed = || (0..).zip(members).filter(|(_, member)| member.is_needed);
    let anchors =
        needed().flat_map(|(_, member)| member.history.runs.iter().rev().flat_map(|run| &run.anchor));
    if let Some(anchor) =
        anchors.into_iter().find(|anchor| needed().all(|(core, member)| member.fits(core, anchor)))
    {
        return Ok(Some(anchor.run));
    }
    // The newest log that its own core has written is taken for the right one.
    let used = needed().filter_map(|(core, member)| Some((core, member, member.used()?)));
    let Some((witness, _, anchor)) =
        used.max_by_key(|(_, member, anchor)| (anchor.node == member.node, anchor.run))
    else {
        return Ok(None);
    };
    let (core, member) =
        needed().find(|(core, member)| !member.fits(*core, anchor)).expect("no run fits all");
    Err(Mismatch::OtherRun { core, found: member.used().cloned(), witness, run: anchor.run })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::marks::Mark;

    const KILL: Trust = Trust::Crash(0xb);
    const POWER_CUT: Trust = Trust::Crash(0xc);

    /// Logs whose entries are separated by commas: a number of bytes, `RUN n` with an optional position, or a mark. The
    /// offset of an entry is its index.
    fn members(logs: &[&str]) -> Vec<Member<'static>> {
        let member = |(core, log): (usize, &&str)| {
            let mut history = History::new(true);
            for (offset, entry) in (0..).zip(log.split(',').map(str::trim).filter(|entry| !entry.is_empty()))
            {
                let line = match entry
                    .strip_prefix("RUN ")
                    .map(|run| run.split_once(' ').unwrap_or((run, "0")))
                {
                    Some((run, position)) => format!("#RUN:{run} {core} {} {position} b node", logs.len()),
                    None => format!("#{entry}"),
                };
                match entry.parse() {
                    Ok(len) => history.add_commands(len),
                    Err(_) => {
                        history.add_mark(Place { file: 0, offset }, Mark::parse(line.as_bytes()).unwrap())
                    }
                }
            }
            Member { history: Box::leak(history.into()), node: "node", is_needed: true, is_outdated: false }
        };
        logs.iter().enumerate().map(member).collect()
    }

    fn cuts(logs: &[&str], trust: Trust) -> Result<Vec<Option<u64>>, Mismatch> {
        Ok(recover(&members(logs), trust)?.into_iter().map(|cut| Some(cut?.offset)).collect())
    }

    #[test]
    fn a_transaction_is_dropped_with_all_that_follows_if_a_share_is_missing() {
        let whole = "RUN 1, 5, WITH:0:15 1:15, 10, 7";
        assert_eq!(cuts(&[whole, whole], KILL), Ok(vec![None, None]));
        assert_eq!(cuts(&[whole, "RUN 1, 5"], KILL), Ok(vec![Some(2), None]));
        assert_eq!(cuts(&[whole, "RUN 1, 5, WITH:0:15 1:15, 4"], KILL), Ok(vec![Some(2), Some(2)]));
    }

    /// The entry for a share.
    fn share(number: u64, len: u64, cores: &[u16]) -> String {
        let mut line = Vec::new();
        crate::write_share(&mut line, number, len, cores);
        String::from_utf8(line.split_off(1)).unwrap()
    }

    #[test]
    fn a_numbered_transaction_needs_every_share_whole_even_an_empty_one() {
        let (wrote, read) = (share(7, 10, &[0, 1]), share(7, 0, &[0, 1]));
        let whole = &format!("RUN 1, 5, {wrote}, 4, 6, {}, 1", share(90, 1, &[0, 2]));
        let later = &format!("RUN 1, {}, 1", share(90, 1, &[0, 2]));
        let with = |second: &str| cuts(&[whole, second, later], KILL).unwrap();
        assert_eq!(with(&format!("RUN 1, {read}")), [None; 3]);
        assert_eq!(with("RUN:1 1 3 0 b node 50 7"), [None; 3], "the share is in the base file");
        assert_eq!(with("RUN 1, 500"), [Some(2), None, Some(1)]);
        assert_eq!(with(&format!("RUN 1, {wrote}, 4")), [Some(2), Some(1), Some(1)]);
    }

    #[test]
    fn a_cut_reaches_the_logs_that_depend_on_what_it_drops() {
        let logs = ["RUN 1, WITH:0:1 1:2, 1", "RUN 1, WITH:1:1 2:1, 1, WITH:0:1 1:2, 1", "RUN 1"];
        assert_eq!(cuts(&logs, KILL), Ok(vec![Some(1), Some(1), None]));
    }

    #[test]
    fn only_a_power_failure_can_take_what_was_written() {
        let logs = ["RUN 1, 3, AFTER:1:9, 3", "RUN 1, 5"];
        assert_eq!(cuts(&logs, POWER_CUT), Ok(vec![Some(2), None]));
        assert_eq!(cuts(&logs, KILL), Err(Mismatch::Short { core: 1, witness: 0, bytes: 4 }));
    }

    #[test]
    fn a_log_that_lacks_what_was_on_disk_is_cut_to_only_on_request_and_not_beyond_a_rewrite() {
        let logs = ["RUN 1, AFTER:1:9, 3, SAFE:0:3 1:9", "RUN 1, 5"];
        assert_eq!(cuts(&logs, POWER_CUT), Err(Mismatch::Short { core: 1, witness: 0, bytes: 4 }));
        assert_eq!(cuts(&logs, Trust::Rewind), Ok(vec![Some(1), None]));
        assert_eq!(
            cuts(&["RUN 1 3, FIXED:0:3 1:9", "RUN 1, 5"], Trust::Rewind),
            Err(Mismatch::Fixed { core: 1 })
        );
    }

    #[test]
    fn what_a_safe_position_depends_on_was_on_disk_too() {
        let logs = ["RUN 1, A:14, 1, A:15, 2, S:03", "RUN 1, 5"];
        assert_eq!(cuts(&logs, POWER_CUT), Err(Mismatch::Short { core: 1, witness: 0, bytes: 4 }));
    }

    #[test]
    fn what_a_safe_position_depends_on_is_not_cut_off_either() {
        let both = share(7, 10, &[0, 1]);
        let logs = [&format!("RUN 1, {both}, 10, SAFE:0:11")[..], &format!("RUN 1, {both}, 4")];
        assert_eq!(cuts(&logs, POWER_CUT), Err(Mismatch::Short { core: 1, witness: 0, bytes: 6 }));
        let logs = ["RUN 1, A:15, 3, S:03", "RUN 1, A:29, 5", "RUN 1, 2"];
        assert_eq!(cuts(&logs, POWER_CUT), Err(Mismatch::Short { core: 2, witness: 0, bytes: 7 }));
        assert_eq!(cuts(&logs, Trust::Rewind), Ok(vec![Some(1), Some(1), None]));
    }

    #[test]
    fn a_cut_passes_through_a_log_that_was_given_up() {
        let mut logs = members(&["RUN 1", "RUN 1, A:01, 1", "RUN 1, A:11, 1"]);
        logs[1].is_outdated = true;
        assert!(recover(&logs, POWER_CUT).unwrap()[2].is_some());
    }

    #[test]
    fn a_log_ends_at_a_gap_between_its_files() {
        let logs = ["RUN 1, 5, RUN 1 8, 4", "RUN 1, 1, WITH:0:12 1:2, 1"];
        assert_eq!(cuts(&logs, KILL), Ok(vec![Some(2), Some(2)]));
    }

    #[test]
    fn interrupted_starts_are_no_mismatch() {
        assert_eq!(
            cuts(&["RUN 1, WITH:0:1 1:1, 1, RUN 2, RUN 3", "RUN 1, RUN 2"], KILL),
            Ok(vec![None, None])
        );
        assert_eq!(cuts(&["RUN 1, 1, RUN 2", "RUN 1, 1"], KILL), Ok(vec![None, None]));
        assert_eq!(cuts(&["9, RUN 1", ""], KILL), Ok(vec![None, None]));
    }

    #[test]
    fn a_log_of_another_run_or_without_marks_is_named() {
        for other in ["RUN 1, 1", "9", ""] {
            let mismatch = cuts(&["RUN 1, 1, RUN 2, 1", other], KILL).unwrap_err();
            assert!(
                matches!(mismatch, Mismatch::OtherRun { core: 1, witness: 0, run: 2, .. }),
                "{mismatch:?}"
            );
        }
        let mut foreign = members(&["RUN 1, 1", "RUN 2, 1"]);
        foreign[1].node = "another";
        assert!(matches!(recover(&foreign, KILL), Err(Mismatch::OtherRun { core: 1, .. })));
    }

    #[test]
    fn a_log_that_was_given_up_or_is_not_needed_holds_no_other_back() {
        let mut logs = members(&["RUN 1, WITH:0:1 1:9 2:9 3:9, 1, SAFE:1:9 2:9", "RUN 1, 5", ""]);
        (logs[1].is_outdated, logs[2].is_needed) = (true, false);
        assert_eq!(recover(&logs, KILL), Ok(vec![None; 3]));
    }
}
