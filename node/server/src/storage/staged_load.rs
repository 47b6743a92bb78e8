//! Loads a snapshot into a separate keyspace.
//!
//! The snapshot can be a file at startup, a master's snapshot, the base file of an AOF, or the file of DEBUG RELOAD.
//! The caller feeds its bytes and runs the load in time slices. When the snapshot is complete and its checksum is
//! right, [`StagedLoad::install`] moves the keys into the core's keyspace, slot by slot and without copying. So clients
//! never see part of a snapshot, and a damaged one changes nothing.

use std::time::{Duration, Instant};

use base::probe::{self, Mark};
use base::{Slot, key_slot};
use cluster::SlotSet;
use commands::AccessInfo;
use rdb::format::Family;
use rdb::load::{Event, Key, LoadError, Loader};
use replication::Id;
use runtime::allocator;
use runtime::log::{notice, routine};
use store::{Databases, DbIndex, LazyFreeQueue, SlotTable, Value};

use crate::core::Core;
use crate::definitions;
use crate::keyspace::Data;
use crate::process::env::Env;
use crate::process::settings::rdb_family;
use crate::scripts::{LibraryChange, LibraryScope, RestorePolicy};
use crate::storage::load_options::{
    CONFIG_EPOCH, ExistingKeys, ExpiredPolicy, FAMILY, KeyCounts, OPEN_SLOTS, Progress, debug_delay,
};
use crate::storage::process_load::ProcessKeys;
use crate::writes::flush_all;

/// Maximum number of empty keys to log by name.
const EMPTY_KEYS_NAMED: u64 = 10;

/// A snapshot being loaded.
pub struct StagedLoad {
    loader: Loader,
    keys: Databases,
    functions: Vec<Vec<u8>>,
    /// The commands that define the search indexes.
    indexes: Vec<::search::Command>,
    expired: ExpiredPolicy,
    /// The slots whose keys are loaded; `None` for all.
    slots: Option<SlotSet>,
    complete: bool,
    /// The replication ID and offset that the snapshot belongs to.
    stream: (Option<Id>, Option<u64>),
    is_inexact: bool,
    config_epoch: Option<u64>,
    /// The database that is selected there.
    stream_db: DbIndex,
    /// Migrating and importing slots, as the cluster state machine writes them.
    open_slots: String,
    redis_task: String,
    /// Where the data came from.
    origin: Family,
    /// Keys loaded and skipped so far.
    counts: KeyCounts,
    /// The keys, if they are for all cores.
    of_process: Option<ProcessKeys>,
    /// The memory of the value that is being decoded.
    value_bytes: isize,
}

/// The keys of some slots of a complete snapshot, with its functions, on their way to the core that serves these slots.
pub struct StagedPart {
    tables: Vec<(DbIndex, Slot, SlotTable)>,
    functions: Vec<Vec<u8>>,
    /// The commands that define the search indexes.
    indexes: Vec<::search::Command>,
    origin: Family,
    /// The first part has the number of all keys that were skipped as expired.
    expired: u64,
    /// Its memory, which counts on no core meanwhile.
    bytes: isize,
}

impl StagedPart {
    /// Replaces the keys and the functions of the core. See [`StagedLoad::install`].
    pub fn install(self, core: &mut Core) -> Result<KeyCounts, String> {
        allocator::add_held_bytes(self.bytes);
        let mut staged = StagedLoad::begin(&core.env, &core.data, ExpiredPolicy::Keep);
        (staged.functions, staged.indexes, staged.origin) = (self.functions, self.indexes, self.origin);
        staged.counts.expired = self.expired;
        for (db, slot, table) in self.tables {
            staged.counts.loaded += table.len() as u64;
            staged.keys.select(db);
            staged.keys.put_slot(slot, table);
        }
        staged.install(core, ExistingKeys::Replaced)
    }
}

impl StagedLoad {
    /// Begins to load a snapshot.
    pub fn begin(env: &Env, data: &Data, expired: ExpiredPolicy) -> StagedLoad {
        StagedLoad {
            loader: Loader::new(
                env.config().persistence.rdbchecksum,
                data.settings().restore_checks.versions,
            ),
            keys: Databases::new(),
            functions: Vec::new(),
            indexes: Vec::new(),
            expired,
            slots: None,
            complete: false,
            origin: Family::default(),
            stream: (None, None),
            is_inexact: false,
            config_epoch: None,
            stream_db: 0,
            open_slots: String::new(),
            redis_task: String::new(),
            counts: KeyCounts::default(),
            of_process: None,
            value_bytes: 0,
        }
    }

    /// Begins to load a snapshot for [`StagedLoad::split_off`]. [`StagedLoad::spread`] must follow each time slice.
    pub fn begin_for_all_cores(core: &Core, expired: ExpiredPolicy) -> StagedLoad {
        let of_process = Some(ProcessKeys::new(core));
        StagedLoad { of_process, ..StagedLoad::begin(&core.env, &core.data, expired) }
    }

    fn must_spread(&self) -> bool {
        self.of_process.as_ref().is_some_and(|keys| self.complete || keys.has_batch())
    }

    /// Calls [`ProcessKeys::spread`] if that is due.
    pub fn spread(&mut self, core: &mut Core) -> Result<isize, String> {
        let is_due = self.must_spread();
        self.of_process.as_mut().filter(|_| is_due).map_or(Ok(0), |keys| keys.spread(core))
    }

    /// Gives up the keys that were not installed. To drop them at once would stall the core for about a second per gigabyte.
    pub fn discard(self, garbage: &mut LazyFreeQueue) {
        for mut keys in self.of_process.into_iter().flat_map(ProcessKeys::into_keys).chain([self.keys]) {
            keys.flush_all();
            keys.take_flushed(garbage, |_| false);
        }
    }

    /// Loads only the keys of `slots`.
    pub(super) fn restrict_to(&mut self, slots: SlotSet) {
        self.slots = Some(slots);
    }

    /// Adds the next bytes.
    pub fn feed(&mut self, bytes: &[u8]) {
        self.loader.feed(bytes);
    }

    /// Bytes that were fed and not processed. After the end of the snapshot they do not belong to it.
    pub fn rest(&self) -> &[u8] {
        self.loader.rest()
    }

    pub(super) fn has_keys_in(&self, slot: Slot) -> bool {
        self.keys.total_in_slot(slot) > 0
    }

    /// Whether the snapshot is complete.
    pub fn is_complete(&self) -> bool {
        self.complete
    }

    /// The replication ID and offset that the snapshot belongs to, if it contains them.
    pub fn replication_position(&self) -> Option<(Id, u64)> {
        Some((self.stream.0?, self.stream.1?))
    }

    /// Whether its keys may differ from those that a replica has at that position.
    pub fn is_inexact(&self) -> bool {
        self.is_inexact
    }

    /// The config epoch of the node that has saved it, if it tells.
    pub fn config_epoch(&self) -> Option<u64> {
        self.config_epoch
    }

    /// The database in which the replication stream goes on.
    pub fn stream_db(&self) -> DbIndex {
        self.stream_db
    }

    /// The master's migrating and importing slots, as the cluster state machine writes them.
    pub fn open_slots(&self) -> &str {
        &self.open_slots
    }

    /// The atomic slot migration that a Redis master was running.
    pub fn redis_task(&self) -> &str {
        &self.redis_task
    }

    /// The offset up to which the snapshot was processed.
    pub fn position(&self) -> u64 {
        self.loader.position()
    }

    /// The error for a snapshot whose bytes end too early.
    pub fn truncation_error(&self) -> String {
        format!("Short read: it ends at offset {}, in the middle", self.loader.position())
    }

    /// Processes the bytes fed so far, for about `limit`.
    ///
    /// # Errors
    /// Why the snapshot cannot be used, as part of a sentence.
    pub fn load_slice(&mut self, env: &Env, data: &Data, limit: Duration) -> Result<Progress, String> {
        let start = Instant::now();
        while !self.complete && !self.must_spread() && start.elapsed() < limit {
            let before = allocator::held_bytes() - std::mem::take(&mut self.value_bytes);
            let Some(event) =
                self.loader.next(&data.settings().limits).map_err(|e: LoadError| e.to_string())?
            else {
                self.value_bytes = allocator::held_bytes() - before;
                return Ok(Progress::NeedsInput);
            };
            self.handle_event(env, data, event, allocator::held_bytes() - before)?;
        }
        Ok(if self.complete { Progress::Complete } else { Progress::More })
    }

    fn handle_event(&mut self, env: &Env, data: &Data, event: Event, bytes: isize) -> Result<(), String> {
        match event {
            Event::End => self.complete = true,
            Event::Sizes(..) => {}
            Event::Database(number) => {
                self.keys.select(
                    DbIndex::try_from(number)
                        .map_err(|_| format!("its database {number} is beyond the last one possible"))?,
                );
            }
            Event::Aux(name, value) if name == rdb::indexes::FIELD.as_bytes() => {
                self.indexes.push(rdb::indexes::decode(&value)?)
            }
            Event::Aux(name, text) => self.read_aux_field(&name, &text),
            Event::Function(code) => self.functions.push(code),
            Event::Indexes(found) => {
                found.skipped.iter().for_each(|what| runtime::log::warning!("{what}"));
                self.indexes.extend(found.commands);
            }
            Event::ModuleData(module) => notice!("Skipping the auxiliary data of the module '{module}'"),
            Event::Key(key) => {
                self.add_key(env, data, key, bytes)?;
                debug_delay(env.config().persistence.key_load_delay, self.counts.loaded);
            }
        }
        Ok(())
    }

    fn read_aux_field(&mut self, name: &[u8], text: &[u8]) {
        let shown = String::from_utf8_lossy(text);
        match (name, text) {
            // Valkey 7 and Ringmaster 0.1 call themselves so.
            (b"redis-ver", b"7.2.4") => {}
            (b"redis-ver", _) => self.origin = Family::Redis,
            (name, b"valkey") if name == FAMILY.as_bytes() => self.origin = Family::Valkey,
            _ => {}
        }
        match name {
            b"redis-ver" | b"valkey-ver" => routine!("Loading RDB produced by version {shown}"),
            b"used-mem" => {
                let bytes: f64 = shown.parse().unwrap_or(0.0);
                routine!("RDB memory usage when created {:.2} Mb", bytes / f64::from(1 << 20));
            }
            name if name == rdb::file::REPL_ID.as_bytes() => self.stream.0 = Id::parse(text),
            name if name == rdb::file::INEXACT.as_bytes() => self.is_inexact = true,
            name if name == OPEN_SLOTS.as_bytes() => self.open_slots = shown.into_owned(),
            name if name == CONFIG_EPOCH.as_bytes() => self.config_epoch = shown.parse().ok(),
            // The commands that follow may need them.
            b"aof-base" | b"aof-preamble" if text == b"1" && self.of_process.is_some() => {
                self.expired = ExpiredPolicy::Keep
            }
            b"cluster-asm-task" => self.redis_task = shown.into_owned(),
            b"repl-stream-db" => self.stream_db = shown.parse().unwrap_or(0),
            b"repl-offset" => self.stream.1 = shown.parse().ok(),
            _ => {}
        }
    }

    /// Adds a key that has taken so many `bytes` of memory.
    fn add_key(&mut self, env: &Env, data: &Data, mut key: Key, bytes: isize) -> Result<(), String> {
        let Some(value) = key.value.take() else {
            self.counts.empty += 1;
            if self.counts.empty <= EMPTY_KEYS_NAMED {
                notice!("rdbLoadObject skipping empty key: {}", key.key.escape_ascii());
            }
            return Ok(());
        };
        if self.expired == ExpiredPolicy::Drop && key.expire_ms.is_some_and(|at_ms| at_ms < env.now_ms()) {
            // Replicas that resume from the snapshot's position have the key too, and need its deletion in the stream.
            // None can after an import.
            if self.replication_position().is_none() || self.of_process.is_some() {
                self.counts.expired += 1;
                return Ok(());
            }
            probe::mark(Mark::StartKeepsExpiredKey);
        }
        let slot = key_slot(&key.key);
        if self.slots.as_ref().is_some_and(|slots| !slots.contains(slot)) {
            return Ok(());
        }
        if let Some(keys) = &mut self.of_process {
            keys.push(self.keys.selected(), slot, Key { value: Some(value), ..key }, bytes);
        } else if !insert_key(&mut self.keys, env, data, slot, &key, value) {
            return Err(duplicated(&key.key));
        }
        self.counts.loaded += 1;
        Ok(())
    }

    /// The highest database in which a snapshot for all cores has keys.
    pub fn last_database(&self) -> DbIndex {
        self.of_process.as_ref().map_or(0, ProcessKeys::last_database)
    }

    /// Takes the keys of `slots` out of the complete snapshot.
    pub fn split_off(&mut self, slots: &SlotSet) -> StagedPart {
        let (tables, keys) = self.of_process.as_mut().expect("it is for all cores").take(slots);
        let ((functions, indexes), copied) =
            allocator::measure_allocation(|| (self.functions.clone(), self.indexes.clone()));
        let bytes = keys + copied;
        allocator::add_held_bytes(-bytes);
        StagedPart {
            tables,
            functions,
            indexes,
            origin: self.origin,
            expired: std::mem::take(&mut self.counts.expired),
            bytes,
        }
    }

    /// Moves the keys and functions of the complete snapshot into the core.
    ///
    /// # Errors
    /// Why it cannot be installed, as part of a sentence. Nothing was changed then.
    pub fn install(&mut self, core: &mut Core, present: ExistingKeys) -> Result<KeyCounts, String> {
        for (db, keys) in self.keys.each().filter(|_| present == ExistingKeys::Kept) {
            let clash =
                keys.iter().find(|(slot, entry)| core.data.keys().get_in(db, *slot, entry.key()).is_some());
            if let Some((_, entry)) = clash {
                return Err(duplicated(entry.key()));
            }
        }
        let policy = match present {
            ExistingKeys::Replaced => RestorePolicy::Flush,
            ExistingKeys::Kept => RestorePolicy::Append,
            ExistingKeys::Merged => RestorePolicy::Replace,
        };
        let scope = LibraryScope { runs: !definitions::defers_to_siblings(core), stores_at: Some(0) };
        core.scripting
            .change_libraries(LibraryChange::Load(&self.functions, policy), scope)
            .map_err(|why| format!("a library of functions cannot be loaded: {why}"))?;
        // Nothing can fail from here on.
        let family = rdb_family(core.env.config(), self.origin);
        core.data.set_family(family);
        if present == ExistingKeys::Replaced {
            flush_all(core);
        }
        definitions::indexes::install(core, &self.indexes);
        core.alignment.note_change();
        definitions::review(core);
        self.move_keys(&mut core.data, true);
        // Watched keys that did not exist before have changed, too.
        core.data.break_watches(&core.env, &mut core.watch, |_| true);
        core.loading.last_load = self.counts;
        Ok(self.counts)
    }

    /// Moves the keys into the core. Those that it has already stay, unless this `replaces` them. Returns the number of
    /// keys that were loaded.
    pub(super) fn add_to(mut self, data: &mut Data, replaces: bool) -> u64 {
        self.move_keys(data, replaces);
        self.counts.loaded
    }

    fn move_keys(&mut self, data: &mut Data, replaces: bool) {
        for db in self.keys.in_use() {
            self.keys.select(db);
            let before = data.select(db);
            self.move_selected(data, replaces);
            data.select(before);
        }
    }

    fn move_selected(&mut self, data: &mut Data, replaces: bool) {
        while let Some(slot) = self.keys.next_filled_slot(0) {
            data.before_slot_change(slot);
            if data.keys().slot_len(slot) == 0 {
                data.keys_mut().put_slot(slot, self.keys.take_slot(slot));
            } else {
                self.merge_slot(data, slot, replaces);
            }
        }
    }

    /// Moves the keys of a slot one by one.
    fn merge_slot(&mut self, data: &mut Data, slot: Slot, replaces: bool) {
        let names: Vec<Vec<u8>> = self.keys.slot(slot).iter().map(|entry| entry.key().to_vec()).collect();
        for entry in names.iter().filter_map(|name| self.keys.remove(slot, name)) {
            let is_wanted = replaces || data.keys().get(slot, entry.key()).is_none();
            if let Some(unused) = if is_wanted { data.keys_mut().put(slot, entry) } else { Some(entry) } {
                data.garbage_mut().push(unused);
            }
        }
    }
}

/// Stores `value` with the name and the times of `key`. Returns false if there is such a key already.
pub(super) fn insert_key(
    keys: &mut Databases,
    env: &Env,
    data: &Data,
    slot: Slot,
    key: &Key,
    value: Value<'_>,
) -> bool {
    let Key { key, expire_ms, idle_s, frequency, .. } = key;
    if keys.get(slot, key).is_some() {
        return false;
    }
    keys.set(slot, key, value, *expire_ms);
    let used = frequency.map_or(AccessInfo::IdleSeconds(idle_s.unwrap_or(0)), AccessInfo::Frequency);
    if let (Some(clock), Some(entry)) = (used.clock(env.now_ms(), data.settings().lfu), keys.get(slot, key)) {
        entry.set_clock(clock);
    }
    true
}

pub(super) fn duplicated(key: &[u8]) -> String {
    format!("RDB has duplicated key '{}'", key.escape_ascii())
}
