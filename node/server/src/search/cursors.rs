//! WITHCURSOR and FT.CURSOR.
//!
//! The aggregation runs to its end, and the process of its client keeps the rows. So a cursor holds nothing on other nodes,
//! and does not mind writes, slot moves or their failure. Any core can read it.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use ::acl::User;
use ::search::{Definition, PackedRows, Paging, Results, shown};
use base::NodeId;
use commands::table::CommandRef;
use commands::{Args, CommandResult, Error};
use resp::Reply;
use runtime::{allocator, executor};

use crate::client::call::Call;
use crate::core::Core;
use crate::process::random_u64;
use crate::search::access;
use crate::search::query::{Finish, gather, gather_call};

/// The most cursors of one user on one index, and of the process.
const OF_USER_MAX: usize = 128;
const CURSORS_MAX: usize = 4096;

/// The most memory of several cursors without `maxmemory`, in bytes. With it, they may have this part of it.
const BYTES_MAX: u64 = 256 << 20;
const MAXMEMORY_PART: u64 = 4;

const SWEEP_INTERVAL: Duration = Duration::from_millis(100);

/// The low bits of an ID are random, and the others tell the node. JavaScript has 53 in all.
const RANDOM_BITS: u32 = 28;

const TOO_MANY: Error = Error::new("Too many cursors allocated for index");
const TOO_LARGE: Error =
    Error::new("OOM the open cursors need too much memory: delete some, or load fewer fields");

/// The cursors of the process.
#[derive(Default)]
pub struct Cursors {
    table: Mutex<Table>,
    /// See [`Cursors::bytes_per_core`].
    share: Arc<AtomicU64>,
}

#[derive(Default)]
struct Table {
    by_id: BTreeMap<u64, Cursor>,
    /// A task removes those that have ended.
    is_swept: bool,
}

struct Cursor {
    rows: Arc<Kept>,
    /// The first row that is not read.
    next: usize,
    paging: Paging,
    /// On the clock of the bus.
    used_ms: u64,
    index: Arc<Definition>,
    reader: Reader,
}

/// A user, and the patterns of the documents that are readable, unless all are.
#[derive(Clone)]
struct Reader(Vec<u8>, Option<Vec<Vec<u8>>>);

/// Any core may be the last to drop the rows, so their memory counts for the process.
struct Kept {
    packed: PackedRows,
    bytes: isize,
    /// What it has added to this sum.
    share: (u64, Arc<AtomicU64>),
}

/// What is left to write of a reply, and the ID in it.
struct Page(Arc<Kept>, Range<usize>, u64);

impl Cursors {
    /// The part of their rows in the memory of each core. It causes no evictions.
    #[inline]
    pub fn bytes_per_core(&self) -> u64 {
        self.share.load(Ordering::Relaxed)
    }

    /// What `work` returns must have no memory of its own.
    fn with<R>(&self, work: impl FnOnce(&mut Table) -> R) -> R {
        allocator::shared(|| work(&mut self.table.lock().unwrap_or_else(PoisonError::into_inner)))
    }
}

impl Table {
    fn sweep(&mut self, now_ms: u64) {
        self.by_id.retain(|_, cursor| cursor.is_open(now_ms));
    }

    fn count(&self, index: &[u8], user: &[u8]) -> usize {
        self.by_id.values().filter(|cursor| cursor.index.name() == index && cursor.reader.0 == user).count()
    }
}

impl Cursor {
    fn is_open(&self, now_ms: u64) -> bool {
        now_ms <= self.used_ms + self.paging.idle_ms && !self.index.is_dropped()
    }

    fn is_for(&self, reader: &Reader, index: &Definition) -> bool {
        let sees_rows = match (&self.reader.1, &reader.1) {
            (_, None) => true,
            (None, Some(_)) => false,
            (Some(then), Some(now)) => then == now || then.iter().all(|pattern| now.contains(pattern)),
        };
        sees_rows && self.reader.0 == reader.0 && self.index.command == index.command
    }
}

impl Reader {
    fn new(user: &User, command: CommandRef, first_argument: &[u8], index: &Definition) -> Reader {
        let words = [command.name.as_bytes(), first_argument];
        Reader(user.name().into(), access::readable(user, command, &Args::new(&words), index))
    }
}

impl Kept {
    /// `bytes` are those of the blocks.
    fn new(core: &Core, packed: PackedRows, bytes: isize) -> Arc<Kept> {
        let bytes = bytes + allocator::bytes_of(&packed.blocks);
        let share =
            (bytes as u64 / core.env.process().core_count() as u64, core.shared.cursors.share.clone());
        share.1.fetch_add(share.0, Ordering::Relaxed);
        let (mut kept, own) = allocator::measure_allocation(|| Arc::new(Kept { packed, bytes, share }));
        Arc::get_mut(&mut kept).expect("it is new").bytes += own;
        allocator::move_to_shared(kept.bytes);
        kept
    }
}

impl Drop for Kept {
    fn drop(&mut self) {
        allocator::move_to_shared(-self.bytes);
        self.share.1.fetch_sub(self.share.0, Ordering::Relaxed);
    }
}

impl Page {
    fn write(&mut self, reply: &mut Reply, goes_on: &mut dyn FnMut() -> bool) -> bool {
        self.0.packed.write(&mut self.1, self.2, reply, goes_on)
    }
}

/// The high bits of the IDs that a node gives out.
fn tag_of(node: NodeId) -> u64 {
    1 << 24 | u64::from_str_radix(&node.as_str()[..6], 16).unwrap_or(0)
}

/// FT.AGGREGATE
pub fn aggregate(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let (user, command, name) = (call.client.user().clone(), call.command, call.args[1].to_vec());
    let packing = Packing { user, command, name, packed: PackedRows::default(), bytes: 0, first: None };
    gather_call(core, call, Finish::Aggregate(Box::new(packing)))
}

/// The end of FT.AGGREGATE. With WITHCURSOR, it packs the rows and writes the first page.
pub(super) struct Packing {
    user: Arc<User>,
    command: CommandRef,
    name: Vec<u8>,
    packed: PackedRows,
    bytes: isize,
    first: Option<Page>,
}

impl Packing {
    pub(super) fn write(
        &mut self,
        core: &mut Core,
        results: &mut Results,
        reply: &mut Reply,
        goes_on: &mut dyn FnMut() -> bool,
    ) -> Result<bool, Error> {
        let Some(paging) = results.paging else { return Ok(results.write(reply, goes_on)) };
        while let Some(block) = self.packed.pack(results) {
            self.bytes += allocator::bytes_of(block);
            if !goes_on() {
                return Ok(false);
            }
        }
        let page = match &mut self.first {
            Some(page) => page,
            none => {
                let rows = Kept::new(core, std::mem::take(&mut self.packed), self.bytes);
                let reader = Reader::new(&self.user, self.command, &self.name, &results.definition);
                none.insert(open(core, rows, paging, &results.definition, &reader)?)
            }
        };
        Ok(page.write(reply, goes_on))
    }
}

/// Returns the first page, and keeps a cursor if there are more.
fn open(
    core: &mut Core,
    rows: Arc<Kept>,
    paging: Paging,
    index: &Arc<Definition>,
    reader: &Reader,
) -> Result<Page, Error> {
    let count = rows.packed.count;
    if count <= paging.count {
        return Ok(Page(rows, 0..count, 0));
    }
    let (cursors, now_ms) = (&core.shared.cursors, core.env.bus_now());
    let (id, is_swept) = cursors.with(|table| {
        table.sweep(now_ms);
        if table.by_id.len() >= CURSORS_MAX || table.count(index.name(), &reader.0) >= OF_USER_MAX {
            return Err(TOO_MANY);
        }
        let bytes = cursors.bytes_per_core() * core.env.process().core_count() as u64;
        match core.env.config().limits.maxmemory {
            0 if bytes <= BYTES_MAX || table.by_id.is_empty() => {}
            limit if bytes <= limit / MAXMEMORY_PART => {}
            _ => return Err(TOO_LARGE),
        }
        let id = loop {
            let id =
                tag_of(core.cluster.myself().id) << RANDOM_BITS | random_u64() >> (u64::BITS - RANDOM_BITS);
            if !table.by_id.contains_key(&id) {
                break id;
            }
        };
        let cursor = Cursor {
            rows: rows.clone(),
            next: paging.count,
            paging,
            used_ms: now_ms,
            index: index.clone(),
            reader: reader.clone(),
        };
        table.by_id.insert(id, cursor);
        Ok((id, std::mem::replace(&mut table.is_swept, true)))
    })?;
    if !is_swept {
        core.spawn(|core| async move {
            while sweep(&core.borrow()) {
                executor::sleep(SWEEP_INTERVAL).await;
            }
        });
    }
    Ok(Page(rows, 0..paging.count, id))
}

/// Returns whether it must be called again.
fn sweep(core: &Core) -> bool {
    core.shared.cursors.with(|table| {
        table.sweep(core.env.bus_now());
        table.is_swept = !table.by_id.is_empty() && !core.env.process().is_stopping();
        table.is_swept
    })
}

/// FT.CURSOR READ, FT.CURSOR DEL
pub fn cursor(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    let (args, deletes) = (call.args, call.args.is(1, "del"));
    if !deletes && !args.is(1, "read") {
        return Err(Error::new("Unknown subcommand"));
    }
    let number = |at: usize| str::from_utf8(args[at]).ok().and_then(|text| text.parse::<u64>().ok());
    let id = number(3).ok_or(Error::new("Bad cursor ID"))?;
    // As in Redis, a count holds for later reads too, and 0 changes nothing.
    let (mut count, mut options) = (0, 4..args.len());
    while let Some(at) = options.next() {
        match options.next().and_then(number) {
            Some(value) if args.is(at, "count") => count = value as usize,
            // redis-py may send it, and Redis ignores it.
            Some(_) if args.is(at, "maxidle") => {}
            _ => return Err(Error::text(format!("Bad value for {}", shown(args[at])))),
        }
    }
    redirect(core, call, id)?;
    let (user, command, words) =
        (call.client.user().clone(), call.command, [1, 2].map(|at| args[at].to_vec()));
    let reading = Reading { user, command, words, id, count, deletes, page: None };
    if deletes {
        return reading
            .take(core)
            .map(|_| call.client.reply_mut().ok())
            .ok_or(Error::new("Cursor does not exist"));
    }
    // The rows are taken only when nothing can refuse the command any more.
    gather(core, call, Vec::new(), Finish::ReadCursor(Box::new(reading)))
}

/// A call of FT.CURSOR, and its page once that is taken.
pub(super) struct Reading {
    user: Arc<User>,
    command: CommandRef,
    words: [Vec<u8>; 2],
    id: u64,
    count: usize,
    deletes: bool,
    page: Option<Page>,
}

impl Reading {
    fn take(&self, core: &Core) -> Option<Page> {
        let Reading { ref user, command, ref words, id, count, deletes, .. } = *self;
        let (index, now_ms) = (core.data.indexes().get(&words[1])?.definition(), core.env.bus_now());
        let reader = Reader::new(user, command, &words[0], index);
        core.shared.cursors.with(|table| {
            let cursor =
                table.by_id.get_mut(&id).filter(|it| it.is_open(now_ms) && it.is_for(&reader, index))?;
            if count > 0 {
                cursor.paging.count = count;
            }
            let (rows, first) = (cursor.rows.clone(), cursor.next);
            let end = first.saturating_add(cursor.paging.count).min(rows.packed.count);
            (cursor.next, cursor.used_ms) = (end, now_ms);
            let is_last = deletes || end == rows.packed.count;
            if is_last {
                table.by_id.remove(&id);
            }
            Some(Page(rows, first..end, if is_last { 0 } else { id }))
        })
    }

    pub(super) fn write(
        &mut self,
        core: &Core,
        reply: &mut Reply,
        goes_on: &mut dyn FnMut() -> bool,
    ) -> Result<bool, Error> {
        self.page = self.page.take().or_else(|| self.take(core));
        Ok(self.page.as_mut().ok_or(Error::new("Cursor not found"))?.write(reply, goes_on))
    }
}

/// Sends a cluster client to the process that has a cursor. redis-py, for one, asks the node of its last aggregation, which
/// may have been that of another thread. ASK, unlike MOVED, leaves the client's map of slots alone.
fn redirect(core: &Core, call: &Call<'_>, id: u64) -> CommandResult {
    if call.client.is_ingress()
        || !call.may_block
        || core.shared.cursors.with(|table| table.by_id.contains_key(&id))
    {
        return Ok(());
    }
    // All nodes choose the same one, so a client does not go round in circles.
    let home =
        core.cluster.nodes().filter(|node| tag_of(node.id) == id >> RANDOM_BITS).min_by_key(|node| node.id);
    home.filter(|node| !node.sibling && node.id != core.cluster.myself().id).map_or(Ok(()), |node| {
        let (host, port) = core.cluster.endpoint(node, call.client.transport());
        Err(Error::text(format!("ASK 0 {host}:{port}")))
    })
}

/// FT.INFO. It counts the cursors of this process.
pub fn describe(core: &mut Core, call: &mut Call<'_>) -> CommandResult {
    gather_call(core, call, Finish::Describe)
}

pub(super) fn count(core: &Core, results: &mut Results) {
    let name = results.definition.name();
    let (all, own) = core
        .shared
        .cursors
        .with(|table| (table.by_id.len(), table.by_id.values().filter(|it| it.index.name() == name).count()));
    results.cursor_stats = [all, all, OF_USER_MAX, own];
}
