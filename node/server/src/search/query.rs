//! FT.SEARCH and FT.AGGREGATE.
//!
//! A search runs in slices, and each slice is a cross-core transaction in which all cores work on their keys. Most searches
//! end in the first one, and are atomic then. Between slices the cores serve their other clients.
//!
//! If keys move between cores meanwhile, the search begins again. After a few such times it runs without a pause.

use std::cell::RefCell;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use ::acl::{Need, User};
use ::search::{Job, Request, Results, Scope, Statistics, shown};
use base::probe::{self, Mark};
use commands::table::CommandRef;
use commands::{Args, CommandResult, Error};
use resp::Reply;
use runtime::clock::TscInstant;
use runtime::{allocator, executor};
use smallvec::SmallVec;

use crate::client::call::Call;
use crate::client::exec_context::ExecContext;
use crate::command::{Demand, Obstacle};
use crate::coordinator::Cores;
use crate::core::Core;
use crate::ingress;
use crate::ingress::admit_across_cores;
use crate::mesh::sized_message::Parcel;
use crate::search::upkeep::{Progress, complete};
use crate::search::{INDEX_DOES_NOT_FIT, agreed_definition, answering_cores, refusal};

/// How long the cores work in one slice, in nanoseconds.
const SLICE_NS: u64 = 500_000;

/// How long the client's core first works for each sibling, in nanoseconds. Waking a thread would cost more.
const VISIT_NS: u64 = 40_000;

const RESTARTS_MAX: u32 = 3;

/// How long to wait for a core that holds commands back.
const RETRY: Duration = Duration::from_millis(1);

const TOO_LARGE: Error = Error::new(::search::OUT_OF_MEMORY);

/// What tells that keys have moved to or from a core, or that the index was replaced.
#[derive(Clone, Copy, PartialEq)]
struct Stamp {
    generation: u64,
    slots: usize,
    /// MIGRATE may be moving keys.
    moves_keys: bool,
}

type Stamps = SmallVec<[Stamp; 4]>;

impl Stamp {
    fn of(core: &Core, name: &[u8]) -> Stamp {
        let (slots, moves_keys) = (core.cluster.myself().slots.len(), core.cluster.has_open_slots());
        Stamp { generation: core.data.indexes().generation(name), slots, moves_keys }
    }
}

/// One attempt at a search. The memory of all jobs counts on the client's core.
struct Attempt {
    request: Request,
    cores: Cores,
    stamps: Stamps,
    /// For each of `cores`.
    jobs: Vec<Mutex<Job>>,
    statistics: Statistics,
    results: Results,
    /// The memory that it holds.
    bytes: isize,
}

struct RunningSearch {
    command: CommandRef,
    user: Arc<User>,
    attempt: Option<Attempt>,
    /// Its part of `Eviction::search_bytes`.
    exempt_bytes: u64,
    restarts: u32,
    start: TscInstant,
}

/// Says `true` until `ns` have passed. In the simulator, where work takes no time, it says so only once.
fn timer(ns: Option<u64>) -> impl FnMut() -> bool {
    let (start, mut calls) = (TscInstant::now(), 0..probe::limit(usize::MAX, 1));
    move || ns.is_none_or(|ns| calls.next().is_some() && start.elapsed_ns() < ns)
}

/// FT.SEARCH, FT.AGGREGATE
pub fn search(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let (command, user, context) = (call.command, call.client.user().clone(), core.exec_context(call.client));
    let mut search = RunningSearch {
        command,
        user,
        attempt: None,
        exempt_bytes: 0,
        restarts: 0,
        start: TscInstant::now(),
    };
    if search.slice(core, call.args, call.may_block, call.client.reply_mut())? {
        return Ok(());
    }
    probe::mark(Mark::SearchPauses);
    call.client.block();
    let (words, reply) =
        (Vec::from_iter(call.args.iter().map(|word| word.to_vec())), Reply::new(call.client.proto()));
    core.spawn(move |core| async move {
        let words = Vec::from_iter(words.iter().map(Vec::as_slice));
        search.finish(&core, &Args::new(&words), context, reply).await
    });
    Ok(())
}

impl RunningSearch {
    /// Runs the further slices, and replies.
    async fn finish(mut self, core: &RefCell<Core>, args: &Args<'_>, context: ExecContext, mut reply: Reply) {
        let mut is_held_back = false;
        loop {
            if is_held_back {
                executor::sleep(RETRY).await
            } else {
                executor::yield_now().await
            }
            let core = &mut *core.borrow_mut();
            if !awaits_search(core, context) {
                return self.end(core);
            }
            is_held_back = core.begin_cross_core(true).is_err();
            if is_held_back {
                continue;
            }
            let start = TscInstant::now();
            let outcome = match admit_across_cores(
                core,
                Demand::request(self.command, self.command.flags),
                args,
                context,
            ) {
                Ok(()) => self.slice(core, args, true, &mut reply),
                Err(Obstacle::Later) => Ok(false).inspect(|_| is_held_back = true),
                Err(obstacle) => Err(obstacle.into_error()),
            };
            core.telemetry.add_run_time(self.command, start.elapsed_ns());
            if let Err(error) = &outcome {
                core.telemetry.reply_error(&mut reply, error);
            }
            match outcome {
                Ok(false) => core.end_cross_core(true),
                _ => {
                    self.end(core);
                    return answer_search(core, context, &reply);
                }
            }
        }
    }

    /// Keeps the memory of the attempt from causing evictions. Returns whether there is room for it.
    fn exempt_memory(&mut self, core: &mut Core) -> bool {
        let bytes = self.attempt.as_ref().map_or(0, |attempt| attempt.bytes.max(0) as u64);
        let limit = core.env.config().limits.maxmemory;
        core.eviction.note_search_bytes(std::mem::replace(&mut self.exempt_bytes, bytes), bytes);
        limit == 0 || core.eviction.search_bytes() <= limit
    }

    fn end(&mut self, core: &mut Core) {
        self.attempt = None;
        self.exempt_memory(core);
    }

    /// Within a cross-core transaction: works for one slice, or to the end unless it `may_pause`. Returns whether it has
    /// written the reply.
    fn slice(
        &mut self,
        core: &mut Core,
        args: &Args<'_>,
        may_pause: bool,
        reply: &mut Reply,
    ) -> Result<bool, Error> {
        let outcome = match self.work(core, args, may_pause, reply) {
            Ok(false) if self.exempt_memory(core) => return Ok(false),
            Ok(false) => Err(TOO_LARGE),
            outcome => outcome,
        };
        self.end(core);
        outcome
    }

    fn work(
        &mut self,
        core: &mut Core,
        args: &Args<'_>,
        may_pause: bool,
        reply: &mut Reply,
    ) -> Result<bool, Error> {
        let (cores, name, slice_ns) = (answering_cores(core)?, args[1], may_pause.then_some(SLICE_NS));
        let missing = || Error::text(format!("{}: no such index", shown(name)));
        let definition = agreed_definition(core, &cores, name).ok_or_else(missing)?;
        let timeout_ms = self.attempt.as_ref().map_or(0, |attempt| attempt.request.timeout_ms);
        if timeout_ms > 0 && self.start.elapsed_ns() / 1_000_000 >= timeout_ms {
            return Err(Error::new("Timeout limit was reached"));
        }
        let now_ms = core.env.now_ms();
        if !complete_indexes(core, &cores, name, now_ms, slice_ns)? {
            return Ok(false);
        }
        let stamps = Stamps::from_iter(core.visit_cores(&cores, |core| Stamp::of(core, name)));
        let moves_keys = stamps.iter().any(|stamp| stamp.moves_keys);
        if self
            .attempt
            .take_if(|attempt| moves_keys || attempt.cores != cores || attempt.stamps != stamps)
            .is_some()
        {
            probe::mark(Mark::SearchBeginsAgain);
            self.restarts += 1;
        }
        let asker = Asker { user: &self.user, command: self.command, words: args, now_ms };
        let maxmemory = core.env.config().limits.maxmemory as usize;
        let held_before = allocator::held_bytes();
        let attempt = match &mut self.attempt {
            Some(attempt) => attempt,
            none => none.insert(asker.begin(
                core,
                Request::parse(&definition, args, maxmemory).map_err(refusal)?,
                cores,
                stamps,
            )?),
        };
        let slice_ns = slice_ns.filter(|_| self.restarts < RESTARTS_MAX);
        while !asker.run(core, attempt, slice_ns)? {
            if slice_ns.is_some() {
                attempt.bytes += allocator::held_bytes() - held_before;
                return Ok(false);
            }
        }
        let Attempt { request, results, .. } = self.attempt.take().expect("it has just run");
        results.write(&request, reply);
        Ok(true)
    }
}

/// Makes the index agree with the keys on all `cores`. Returns false if that takes longer than a slice.
fn complete_indexes(
    core: &mut Core,
    cores: &[u16],
    name: &[u8],
    now_ms: u64,
    slice_ns: Option<u64>,
) -> Result<bool, Error> {
    let mut progress = core.visit_cores(cores, |core| complete(core, name, now_ms, timer(Some(VISIT_NS))));
    if progress.contains(&Progress::Paused) {
        progress = core.on_cores(cores, |core| complete(core, name, now_ms, timer(slice_ns)));
    }
    match progress.contains(&Progress::OutOfMemory) {
        true => Err(INDEX_DOES_NOT_FIT),
        false => Ok(!progress.contains(&Progress::Paused)),
    }
}

/// Who searches, and at which time.
struct Asker<'a> {
    user: &'a User,
    command: CommandRef,
    words: &'a [&'a [u8]],
    now_ms: u64,
}

impl Asker<'_> {
    /// Runs `work` on the index of a core. What it allocates counts on the client's core.
    fn in_scope<R>(&self, core: &Core, request: &Request, work: impl Fn(Scope<'_>) -> R) -> Parcel<R> {
        let args = &Args::new(self.words);
        let may_read = |key: &[u8]| self.user.may_use_unnamed_key(&self.command, args, key);
        let is_restricted =
            !self.user.may_use_prefixes(&self.command, args, &request.definition().prefixes, Need::ReadAll);
        let index = core.data.indexes().get(self.words[1]).expect("all cores have agreed on the index");
        let keys = core.data.keys().of(0).expect("the index has just read these keys");
        let may_read = is_restricted.then_some::<&dyn Fn(&[u8]) -> bool>(&may_read);
        Parcel::new(|| work(Scope { request, index, keys, now_ms: self.now_ms, may_read }))
    }

    fn begin(
        &self,
        core: &mut Core,
        request: Request,
        cores: Cores,
        stamps: Stamps,
    ) -> Result<Attempt, Error> {
        let (mut jobs, mut statistics) = (Vec::new(), Statistics::default());
        let begun = core.visit_cores(&cores, |core| self.in_scope(core, &request, Job::begin));
        for begun in Vec::from_iter(begun.into_iter().map(Parcel::open)) {
            let (job, own) = begun.map_err(refusal)?;
            jobs.push(Mutex::new(job));
            statistics.add(own);
        }
        Ok(Attempt { results: Results::new(&request), request, cores, stamps, jobs, statistics, bytes: 0 })
    }

    /// Returns whether the reply can be written.
    fn run(&self, core: &mut Core, attempt: &mut Attempt, slice_ns: Option<u64>) -> Result<bool, Error> {
        let Attempt { request, cores, jobs, statistics, results, .. } = attempt;
        let job = |core: u16| {
            let at = cores.iter().position(|one| *one == core).expect("jobs run on these cores");
            jobs[at].lock().unwrap_or_else(PoisonError::into_inner)
        };
        let work = |core: &mut Core, ns: Option<u64>| {
            let index = core.env.index();
            self.in_scope(core, request, |scope| job(index).run(scope, statistics, &mut timer(ns)))
        };
        let busy = || Cores::from_iter(cores.iter().copied().filter(|core| !job(*core).is_done()));
        if !results.is_behind() {
            let mut outcomes = core.visit_cores(&busy(), |core| work(core, Some(VISIT_NS)));
            outcomes.extend(core.on_cores(&busy(), |core| work(core, slice_ns)));
            Vec::from_iter(outcomes.into_iter().map(Parcel::open))
                .into_iter()
                .collect::<Result<(), _>>()
                .map_err(refusal)?;
            cores.iter().for_each(|core| results.take_from(&mut job(*core)));
        }
        results.work(request, busy().is_empty(), &mut timer(slice_ns)).map_err(refusal)
    }
}

/// Whether the client of a search is still there.
fn awaits_search(core: &Core, context: ExecContext) -> bool {
    core.clients.is_current(context.session) && !core.env.process().is_stopping()
}

/// Ends the open cross-core transaction, and sends the reply of a search that has paused.
fn answer_search(core: &mut Core, context: ExecContext, reply: &Reply) {
    let Some(mut client) = core.clients.take(context.session) else { return core.end_cross_core(true) };
    let request = ingress::open_request(core, &mut client);
    ingress::finish_cross_core(core, &mut client, request);
    core.clients.put(client);
    core.send_blocked_reply(context, reply, false);
}
