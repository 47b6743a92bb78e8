//! What the manual promises.
//!
//! The other files gather facts, and this one judges them. A broken promise ends the run, unless one of the exceptions
//! in `tally` applies. A long run counts how often each promise was checked.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::time::Duration;

use base::SLOT_COUNT;
use base::probe::Mark;
use kernel::{count, fail};
use resp::{NotResp, ParsedReply};

use super::books::{Books, Effect, Outcome, Reading, Sent, Source, Stamp, Write};
use super::connection::{Command, Node, Value};
use super::history::{End, Ending, Files, History};
use super::setup::Setup;
use super::tally::{AOF_HOLE, Exception, JUST_EXPIRED, OLD_TIME};
use super::topology::View;

pub const WRITES_STAY: &str = "acknowledged writes are there";
pub const COPY_IS_KEPT: &str = "the side of a split group that gives way keeps a copy";
pub const DELETES_STAY: &str = "deleted data stays away";
pub const CURRENT: &str = "reads show the latest writes";
pub const ONCE: &str = "a write is applied at most once, and never if it was refused";
pub const REFUSES: &str = "writes are refused when a directive says so";
pub const WHOLE: &str = "transactions are whole";
pub const IN_ORDER: &str = "requests are run and answered in order";
pub const PIPELINES: &str = "other clients see a pipeline take effect in order";
pub const ONE_ORDER: &str = "all reads of a key show its writes in the same order";
pub const SERIAL: &str = "transactions have the same order in all their keys";
pub const STRICT: &str = "the history of a group is strictly serializable";
pub const ONE_CHANNEL: &str = "the subscribers of an ingress get all messages in one order";
pub const COUNTS_RECEIVERS: &str = "PUBLISH counts the subscribers of its ingress";
pub const ENDS: &str = "every request ends";
pub const ON_TIME: &str = "a blocking command times out on time";
pub const KEYS_COUNT_ONCE: &str = "each key is counted once";
pub const INDEX_IS_TRUE: &str = "a search finds what a scan finds";
pub const ONE_OWNER: &str = "each slot has one owner";
pub const HEALS: &str = "the cluster heals";
pub const SURVIVES: &str = "the cluster serves without one machine";
pub const ONLY_SLOW: &str = "a process with a stalled core is only slow";
pub const REPLICAS_EQUAL: &str = "replicas equal their master at rest";
pub const CAUSES_FIRST: &str = "a follower keeps what it had, and shows no effect without its cause";
pub const WAIT_COUNTS: &str = "a write is on as many followers as WAIT has counted";
pub const READ_ONLY: &str = "a follower refuses writes";
pub const RESUMES: &str = "followers resume from the backlog after a promotion";
pub const FILES_EQUAL: &str = "files equal the memory at rest";
pub const MEMORY: &str = "memory counts agree";
pub const STARTS_AND_EXITS: &str = "a process starts from its files, and exits only when asked";

/// How long anything may take. It is longer than all faults and timeouts of a run together.
pub const PATIENCE: Duration = Duration::from_secs(30);

/// Ends the run unless the promise `holds`.
pub fn require<T: Display>(promise: &'static str, holds: bool, why: impl FnOnce() -> T) {
    count(promise);
    if !holds {
        fail(promise, why());
    }
}

/// Ends the run unless the promise `holds` for a reply, or there is an `exception`.
pub fn require_or<T: Display>(
    promise: &'static str,
    holds: bool,
    exception: Option<Exception>,
    why: impl FnOnce() -> T,
) {
    require(promise, holds || exception.is_some(), why);
    exception.filter(|_| !holds).into_iter().for_each(Exception::count);
}

/// The facts by which reads and replies are judged.
pub struct Judge<'a> {
    pub setup: &'a Setup,
    pub history: &'a History,
    pub books: &'a Books,
}

/// The promises about data.
impl Judge<'_> {
    /// Deals with a promise that is broken for a write: ends the run unless there is an `exception`.
    pub fn broken(
        &self,
        promise: &'static str,
        write: &Write,
        exception: Option<Exception>,
        why: impl Display,
    ) {
        match exception {
            Some(exception) => self.excuse(exception, write),
            None => fail(promise, format_args!("{}: {why}", self.books.records[write.record])),
        }
    }

    /// The number of the write whose `element` was found in a record.
    pub fn origin(&self, record: usize, element: &str) -> usize {
        let number = element.split(':').next().and_then(|digits| digits.parse::<usize>().ok());
        let known = number.filter(|number| self.books.records[record].writes.binary_search(number).is_ok());
        let write = known.map(|number| &self.books.writes[number]);
        match write.filter(|write| write.adds() && write.element() == element) {
            Some(write) if write.outcome != Outcome::Refused => write.number,
            Some(write) => fail(ONCE, format_args!("{} has {write}", self.books.records[record])),
            None => fail(
                ONCE,
                format_args!("{} has {element:.60}, which nobody wrote", self.books.records[record]),
            ),
        }
    }

    /// Checks what a read has found.
    pub fn reading(&self, reading: &Reading) {
        count(match reading.source {
            Source::Replica => "replicas have what WAIT has counted",
            source => promise_of(source, WRITES_STAY),
        });
        for (side, found) in reading.sides.iter().enumerate() {
            if let Some(found) = found {
                self.elements_are_once_and_in_order(reading, found);
                self.order_is_as_before(reading, side, found);
                self.writes_are_there(reading, side, found);
                self.deleted_elements_are_gone(reading, found);
            }
        }
        if let [Some(first), Some(second)] = &reading.sides {
            self.transactions_are_whole(reading, first, second);
            self.transactions_have_one_order(reading, first, second);
        }
    }

    /// The writes whose effect a read must show.
    fn due<'a>(&'a self, reading: &'a Reading) -> impl Iterator<Item = &'a Write> {
        self.books.writes_of(reading.record).filter(|write| match reading.source {
            Source::Replica => {
                let is_on_all = write.replicas >= self.setup.replicas() + self.history.shard_changes.len();
                is_on_all && write.replicated.is_some_and(|at| at.tick < reading.sent.at.tick)
            }
            Source::Follower { machine, latest } => {
                let has_reached = write.reached[machine].is_some_and(|at| at.tick < reading.sent.at.tick);
                // A master that ends may lose a write that it has passed on and not acknowledged.
                let is_after = |end: &End| !end.is_of_follower && end.down.from >= write.sent.at.time;
                let may_be_undone =
                    write.outcome != Outcome::Applied && self.history.ends.iter().any(is_after);
                has_reached && !may_be_undone || write.is_applied_before(latest)
            }
            _ => write.outcome == Outcome::Applied && write.precedes(reading.sent),
        })
    }

    fn elements_are_once_and_in_order(&self, reading: &Reading, found: &[usize]) {
        count(ONCE);
        let mut seen = BTreeSet::new();
        let torn = |job: &Write| self.torn_advance(job, Some(reading));
        for (place, number) in found.iter().enumerate() {
            let write = &self.books.writes[*number];
            if !seen.insert(number) {
                self.broken(ONCE, write, torn(write), format_args!("{write} is there twice"));
            } else if self.books.records[reading.record].keeps_order() {
                let mut before = found[..place].iter().map(|number| &self.books.writes[*number]);
                if let Some(later) = before.rfind(|other| write.precedes(other.sent)) {
                    let exception = torn(write).or(torn(later));
                    self.broken(IN_ORDER, write, exception, format_args!("{write} stands after {later}"));
                }
            }
        }
    }

    /// With the checks of order and of presence, this makes the history of a key linearizable.
    fn order_is_as_before(&self, reading: &Reading, side: usize, found: &[usize]) {
        let record = &self.books.records[reading.record];
        if !self.setup.is_synchronous || !reading.source.is_master() || !record.keeps_order() {
            return;
        }
        count(ONE_ORDER);
        let before = &record.last_read[side];
        if let Some(pair) = first_swap(before, found) {
            let [one, other] = pair.map(|number| &self.books.writes[number]);
            let exception = self.torn_advance(one, None).or(self.torn_advance(other, None));
            self.broken(ONE_ORDER, one, exception, format_args!("{before:?} has become {found:?}"));
        }
    }

    fn writes_are_there(&self, reading: &Reading, side: usize, found: &[usize]) {
        let writes = self.books.writes_of(reading.record);
        let removals: Vec<&Write> =
            writes.filter(|write| write.clears() || matches!(write.effect, Effect::Pop(_))).collect();
        // Each pop without a reply may have taken one job.
        let mut blind_pops = removals.clone();
        blind_pops.retain(|pop| pop.effect == Effect::Pop(None) && pop.outcome == Outcome::Unknown);
        for write in self.due(reading).filter(|write| write.adds() && write.sides[side]) {
            let removes = |other: &&Write| match other.effect {
                Effect::Pop(job) => job == Some(write.number),
                _ => other.number != write.number && !other.precedes(write.sent),
            };
            if found.contains(&write.number) || removals.iter().any(removes) {
                continue;
            }
            let exception =
                (self.absence(reading, write).or(self.loss_of_key(write)).or(self.cut_script(write)))
                    .or_else(|| self.torn_advance(write, Some(reading)));
            if exception.is_none() && blind_pops.pop().is_some() {
                continue;
            }
            let (client, time) = (reading.sent.connection, reading.sent.at.time);
            let why =
                format_args!("client {client} at {time:?} misses {write} in key {side}, and finds {found:?}");
            self.broken(promise_of(reading.source, WRITES_STAY), write, exception, why);
        }
    }

    fn deleted_elements_are_gone(&self, reading: &Reading, found: &[usize]) {
        for removal in self.due(reading).filter(|write| write.effect != Effect::Add) {
            count(DELETES_STAY);
            let survivor = match removal.effect {
                Effect::Pop(job) => job.filter(|job| found.contains(job)),
                Effect::Advance(job) => job.filter(|job| reading.waiting.contains(job)),
                _ => found.iter().copied().find(|number| self.books.writes[*number].precedes(removal.sent)),
            };
            if let Some(survivor) = survivor.map(|number| &self.books.writes[number]) {
                let exception = (self.absence(reading, removal).or(self.comeback(survivor)))
                    .or_else(|| self.torn_advance(survivor, Some(reading)));
                let why = format_args!("{survivor} is still there after {removal}");
                self.broken(promise_of(reading.source, DELETES_STAY), removal, exception, why);
            }
        }
    }

    fn transactions_are_whole(&self, reading: &Reading, first: &[usize], second: &[usize]) {
        count(WHOLE);
        let writes = self.books.writes_of(reading.record);
        for write in writes.clone().filter(|write| write.adds() && write.sides == [true; 2]) {
            if first.contains(&write.number) != second.contains(&write.number) {
                let clears = writes.clone().filter(|other| other.clears() && other.may_remove(write));
                let exception =
                    [write].into_iter().chain(clears).find_map(|write| self.in_one_key(write, Some(reading)));
                let why = format_args!("{write} is in only one of {first:?} and {second:?}");
                self.broken(WHOLE, write, exception, why);
            }
        }
    }

    fn transactions_have_one_order(&self, reading: &Reading, first: &[usize], second: &[usize]) {
        if !self.books.records[reading.record].keeps_order() {
            return;
        }
        count(SERIAL);
        let mut first = first.to_vec();
        while let Some(pair) = first_swap(&first, second) {
            let [one, other] = pair.map(|number| &self.books.writes[number]);
            let write = if self.interruption(one).is_some() { one } else { other };
            self.broken(
                SERIAL,
                write,
                self.interruption(write),
                format_args!("{one} and {other} swap places"),
            );
            first.retain(|number| *number != write.number);
        }
    }

    /// Checks the writes of a record that WAIT had counted when all `followers` were `asked` for it. Those that have
    /// `answered` have shown which writes they have.
    pub fn wait_has_counted(&self, record: usize, asked: Stamp, followers: &[usize], answered: &[usize]) {
        let writes = self.books.writes_of(record);
        for write in writes.clone().filter(|write| write.adds()) {
            let is_counted = write.replicated.is_some_and(|at| at.tick < asked.tick);
            if !is_counted
                || self.history.has_handover_since(write.sent.at.tick)
                || writes.clone().any(|other| other.may_remove(write))
            {
                continue;
            }
            count(WAIT_COUNTS);
            let may_have = |machine: &&usize| {
                let has_ended = self.history.has_ended_since(**machine, write.sent.at.time);
                write.reached[**machine].is_some() || has_ended || !answered.contains(machine)
            };
            let found = followers.iter().filter(may_have).count();
            if found < write.replicas.min(followers.len()) {
                let exception = self.loss(&write.as_first_sent()).or(self.loss_of_key(write));
                let why = format_args!("{write} is on {found} followers instead of {}", write.replicas);
                self.broken(WAIT_COUNTS, write, exception, why);
            }
        }
    }

    /// Checks that no other pop has got the `job` that a pop has just got.
    pub fn job_is_taken_once(&self, record: usize, job: usize, pop: &Write) {
        if let Some(other) = self.books.writes_of(record).find(|other| other.effect == Effect::Pop(Some(job)))
        {
            let job = &self.books.writes[job];
            let exception = (self.loss(other).or(self.loss(pop)).or(self.comeback(job)))
                .or_else(|| self.torn_advance(job, None));
            self.broken(ONCE, other, exception, format_args!("{pop} gets the same job as {other}"));
        }
    }

    /// Checks a transaction that has run although its client had been watching the first key since `watched`.
    pub fn watch_has_held(&self, record: usize, watched: Sent, transaction: &Write) {
        count("WATCH notices writes");
        let is_between = |write: &&Write| {
            let is_applied = write.outcome == Outcome::Applied && write.adds() && write.sides[0];
            is_applied && write.sent.at.tick > watched.at.tick && write.precedes(transaction.sent)
        };
        if let Some(write) = self.books.writes_of(record).find(is_between) {
            let exception = self.loss(write).or(self.loss(transaction));
            self.broken(WHOLE, write, exception, format_args!("{transaction} ran despite WATCH and {write}"));
        }
    }
}

/// The first two elements that both lists have, but in different orders.
fn first_swap(one: &[usize], other: &[usize]) -> Option<[usize; 2]> {
    let pairs = one.iter().filter(|n| other.contains(n)).zip(other.iter().filter(|n| one.contains(n)));
    pairs.map(|(a, b)| [*a, *b]).find(|[a, b]| a != b)
}

/// The promise that a read from `source` breaks if it lacks the effect of a write. For a master, that is the `usual` one.
fn promise_of(source: Source, usual: &'static str) -> &'static str {
    if let Source::Follower { .. } = source { CAUSES_FIRST } else { usual }
}

/// Checks a reply that is no error. `fits`: it has the type and the content that `request` must get.
pub fn reply_fits(request: &Command, reply: &Value, fits: bool) {
    let is_demoted = |error: &str| error.starts_with("UNBLOCKED");
    if reply.items().iter().filter_map(Value::error).any(|error| !is_demoted(error)) {
        fail(WHOLE, format_args!("a part of a transaction has failed: {reply}"));
    }
    require(IN_ORDER, fits, || format!("{request} gets the reply {reply}"));
}

/// Checks a write that has been acknowledged by a process which may lack replicas for `min-replicas-to-write`.
pub fn write_was_allowed(write: &Write, refuses_since: Option<Stamp>) {
    let is_allowed = refuses_since.is_none_or(|since| write.sent.at.tick < since.tick);
    require(REFUSES, is_allowed, || format!("{write} is accepted without enough replicas"));
}

/// Checks that a master with replicas has begun a move only if none may have replaced it. `states` are its replies to
/// CLUSTER INFO just before and after. Slots without a working owner are another reason for which a cluster is down.
pub fn move_was_allowed(source: &View, states: [&Value; 2]) {
    let is_unsure = |info: &Value| {
        info.field("cluster_state") == "fail" && info.number("cluster_slots_ok") == SLOT_COUNT as i64
    };
    let has_replicas = source.others.iter().any(|other| other.master.as_ref() == Some(&source.myself.id));
    require(ONE_OWNER, !(has_replicas && states.into_iter().all(is_unsure)), || {
        format!("{} gives slots away although a replica may have replaced it", source.node)
    });
}

/// Checks a write that has been refused.
pub fn refused_write_is_unseen(write: &Write, reply: &Value) {
    let is_unseen = write.outcome != Outcome::Applied && write.reached.iter().all(Option::is_none);
    require(ONCE, is_unseen, || format!("{write} was read, and then got {reply}"));
}

/// Checks the reply of a follower to a write that was sent at `sent`.
pub fn follower_refuses(history: &History, node: Node, sent: Stamp, reply: &Value) {
    let holds = reply.error().is_some() || history.has_handover_since(sent.tick);
    require(READ_ONLY, holds, || format!("{node} answers a write with {reply}"));
}

/// Checks a new master by its replies to INFO `before` and `after` the others were told to follow it. Their own replies
/// say what they have `asked` for.
pub fn followers_resume(before: &Value, after: &Value, asked: &[Value]) {
    let backlog = after.number("repl_backlog_first_byte_offset")..=after.number("second_repl_offset");
    let can_resume = |info: &&Value| {
        info.field("master_replid") == after.field("master_replid2")
            && backlog.contains(&(info.number("master_repl_offset") + 1))
    };
    let wanted = asked.iter().filter(can_resume).count() as i64;
    let found = after.number("sync_partial_ok") - before.number("sync_partial_ok");
    if wanted > 0 {
        require(RESUMES, found >= wanted, || format!("{found} have resumed instead of {wanted}"));
    }
}

/// Checks the bytes from a server, and returns the first reply if it is complete.
pub fn reply_is_resp<'a>(
    node: Node,
    request: &Command,
    parsed: Result<Option<ParsedReply<'a>>, NotResp>,
) -> Option<ParsedReply<'a>> {
    let reply = parsed.unwrap_or_else(|error| fail(IN_ORDER, format_args!("{node}, {request}: {error}")));
    reply.inspect(|_| count(ENDS))
}

/// Checks a request that has had no reply for some time.
pub fn request_ends(node: Node, request: &Command, waited: Duration) {
    if waited > PATIENCE {
        fail(ENDS, format_args!("{node} has not answered {request} for {waited:?}"));
    }
}

/// Checks a connection that a running server has closed. `is_ending`: an order of the operator calls for that.
pub fn connection_may_end(setup: &Setup, history: &History, node: Node, request: &Command, is_ending: bool) {
    // A shorter outage neither has a master replaced, nor makes it give up.
    let has_faults =
        history.outage() >= Duration::from_millis(500) || !history.ends.is_empty() || history.has_resyncs;
    let is_unconfirmed = setup.is_synchronous && (has_faults || history.has_demanded_replicas);
    let may_be_replaced = setup.has_replicas()
        && history.stalled.contains(&node.machine)
        && history.outage() >= setup.node_timeout / 2;
    // The winner of a manual failover cannot confirm its replies if it is cut off before its master has heard of it.
    let may_be_outbid =
        has_faults && history.has_handovers && kernel::has_counted(Mark::StalledMasterHasLostRole.name());
    let has_reason = is_ending
        || history.has_resets
        || history.has_disk_errors
        || is_unconfirmed
        || may_be_replaced
        || may_be_outbid
        || setup.is_group();
    require(ENDS, has_reason, || format!("{node} has closed the connection instead of answering {request}"));
}

/// Checks a start that is refused because the AOF is damaged. The run ends either way, since that takes a repair.
pub fn aof_may_be_damaged(judge: &Judge<'_>, machine: usize) -> ! {
    let is_cut = |end: &End| end.machine == machine && end.how == Ending::PowerCut;
    let exception = AOF_HOLE.when(judge.history.has_disk_errors && judge.history.ends.iter().any(is_cut));
    require_or(STARTS_AND_EXITS, false, exception, || format!("the AOF of machine {machine} is damaged"));
    judge.books.covered.borrow_mut().extend((0..judge.books.writes.len()).map(|number| (number, AOF_HOLE)));
    judge.count_writes();
    kernel::stop()
}

/// Checks the end of a process. It has an exit `code` unless it was killed.
pub fn exit_has_a_reason(machine: usize, code: Option<i32>, is_asked: bool, files: Files) {
    let has_reason = if matches!(code, None | Some(0)) { is_asked } else { files.failing_since.is_some() };
    require(STARTS_AND_EXITS, has_reason, || format!("the server of machine {machine} exits with {code:?}"));
}

/// Checks the replies to KEYS and, in the same transaction, to DBSIZE, which also counts keys that have just expired.
pub fn keys_count_once(history: &History, keys: &[Value], size: i64) {
    let mut distinct = BTreeSet::new();
    let twice = keys.iter().find(|key| !distinct.insert(key.text()));
    require(KEYS_COUNT_ONCE, twice.is_none(), || format!("KEYS lists {twice:?} twice"));
    let surplus = size - keys.len() as i64;
    let exception = JUST_EXPIRED.when((0..=history.other_keys.len() as i64).contains(&surplus));
    require_or(KEYS_COUNT_ONCE, surplus == 0, exception, || {
        format!("DBSIZE is {size}, and KEYS lists {}", keys.len())
    });
}

/// Checks the reply to DBSIZE, for a database whose records have at `most` so many keys.
pub fn size_is_possible(history: &History, size: i64, most: usize) {
    let most = most + history.other_keys.len();
    require(KEYS_COUNT_ONCE, size <= most as i64, || format!("DBSIZE is {size}, of {most} possible keys"));
}

/// Checks the reply to a GET that was sent after the key's time was over. A stalled core still has the time from before.
pub fn key_has_expired(history: &History, key: &str, written: Duration, reply: &Value) {
    let exception =
        OLD_TIME.when(history.has_clock_steps || history.outages.iter().any(|span| span.until >= written));
    require_or(DELETES_STAY, reply.text().is_empty(), exception, || {
        format!("{key} is still there after its expire time")
    });
}

/// Checks the replies to XREADGROUP after one XADD, and to XPENDING.
pub fn group_remembers(
    key: &str,
    read: &Value,
    pending: &Value,
    unacknowledged: i64,
    exception: Option<Exception>,
) {
    let entries =
        read.items().first().and_then(|stream| stream.items().get(1)).map_or(0, |new| new.items().len());
    let holds = entries == 1 && pending.items().first() == Some(&Value::Integer(unacknowledged));
    require_or(WRITES_STAY, holds, exception, || {
        format!("{key} delivers {read}, with {pending} pending instead of {unacknowledged}")
    });
}

/// A promise that does not hold yet, and why. The cluster has [`PATIENCE`] to make it hold.
pub type Unmet = (&'static str, String);

/// Checks that exactly one master claims each slot, and that all nodes know each other and agree.
pub fn nodes_agree(views: &[View]) -> Result<(), Unmet> {
    let mut ranges: Vec<(u16, u16)> = views.iter().flat_map(|view| view.myself.slots.clone()).collect();
    ranges.sort_unstable();
    let mut next = 0;
    for (first, last) in ranges.into_iter().chain([(SLOT_COUNT as u16, SLOT_COUNT as u16)]) {
        if first != next {
            let owners = if first < next { "two owners" } else { "no owner" };
            return Err((ONE_OWNER, format!("slot {} has {owners}", first.min(next))));
        }
        next = last + 1;
    }
    for view in views {
        if view.others.len() + 1 != views.len() || !view.myself.open_slots.is_empty() {
            let (known, open) = (view.others.len() + 1, &view.myself.open_slots);
            return Err((
                HEALS,
                format!("{} knows {known} nodes, and has the open slots {open:?}", view.node),
            ));
        }
        for other in views.iter().filter(|other| other.node != view.node) {
            let known = view.others.iter().find(|known| known.id == other.myself.id && !known.is_in_doubt);
            if known
                .is_none_or(|known| known.master != other.myself.master || known.slots != other.myself.slots)
            {
                return Err((HEALS, format!("{} has not learned the state of {}", view.node, other.node)));
            }
        }
    }
    Ok(())
}

/// Checks that a core serves and has no work left, by its replies to INFO and CLUSTER INFO.
pub fn core_is_at_rest(node: Node, info: &Value, cluster: &Value) -> Result<(), Unmet> {
    let wanted = [
        (cluster, "cluster_state", "ok"),
        (info, "loading", "0"),
        (info, "aof_rewrite_in_progress", "0"),
        (info, "aof_rewrite_scheduled", "0"),
        (info, "aof_last_write_status", "ok"),
        if info.field("role") == "slave" {
            (info, "master_link_status", "up")
        } else {
            (info, "role", "master")
        },
    ];
    match wanted.iter().find(|(reply, name, value)| reply.field(name) != *value) {
        Some((reply, name, _)) => Err((HEALS, format!("{node} has {name}:{}", reply.field(name)))),
        None => Ok(()),
    }
}

/// Checks that a follower has all of the master's stream, by the replies of both to INFO.
pub fn follower_is_in_step(node: Node, info: &Value, master: &Value) -> Result<(), Unmet> {
    let wanted = [
        (master, "role", "master"),
        (info, "role", "slave"),
        (info, "master_link_status", "up"),
        (info, "master_replid", master.field("master_replid")),
        (info, "slave_repl_offset", master.field("master_repl_offset")),
    ];
    match wanted.iter().find(|(reply, name, value)| reply.field(name) != *value) {
        Some((reply, name, value)) => {
            Err((HEALS, format!("{node} is not in step: {name} is {} instead of {value}", reply.field(name))))
        }
        None => Ok(()),
    }
}

/// Checks that a master at rest has only keys of its own slots, and that DBSIZE gives their number.
pub fn keys_are_own_and_counted(view: &View, keys: &[Value], size: i64) -> Result<(), Unmet> {
    match keys.iter().find(|key| !view.owns(base::key_slot(key.text().as_bytes()).number())) {
        Some(key) => Err((ONE_OWNER, format!("{} has the key {key} of another node's slot", view.node))),
        None if size == keys.len() as i64 => Ok(()),
        None => Err((KEYS_COUNT_ONCE, format!("{} counts {size} keys and lists {}", view.node, keys.len()))),
    }
}

/// Checks the memory of a process whose keys have been flushed, by the replies of its ports to INFO.
pub fn memory_has_returned(cores: &[(Node, Value)], ingress: &Value) -> Result<(), Unmet> {
    /// What a core may keep: the latency histograms of commands, and buffers that have grown.
    const KEPT: i64 = 4 << 20;
    /// What the connections and replies of the measurement itself may take.
    const NOISE: i64 = 64 << 10;
    for (node, info) in cores {
        let [used, overhead, startup] =
            ["used_memory", "used_memory_overhead", "used_memory_startup"].map(|name| info.number(name));
        if used < overhead - NOISE || used > overhead + KEPT {
            return Err((
                MEMORY,
                format!("{node} uses {used} bytes; its overhead is {overhead}, and was {startup}"),
            ));
        }
    }
    let (total, sum) =
        (ingress.number("used_memory"), cores.iter().map(|(_, info)| info.number("used_memory")).sum());
    match total.abs_diff(sum) > NOISE as u64 {
        true => Err((MEMORY, format!("the ingress reports {total} bytes, and its cores {sum} together"))),
        false => Ok(()),
    }
}
