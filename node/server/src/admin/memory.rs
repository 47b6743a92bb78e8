//! MEMORY STATS, DOCTOR, PURGE and MALLOC-STATS.

use std::ffi::{CStr, c_char, c_void};
use std::fmt::Write as _;

use commands::CommandResult;
use resp::Reply;
use store::Keyspace;

use crate::admin::info::snapshot::CoreSnapshot;
use crate::admin::info::value::{Field, Figures};
use crate::client::call::Call;
use crate::telemetry::value::MergeRule::Sum;
use crate::telemetry::value::Value;

/// The fields of MEMORY STATS, except the map `db.0`.
const STATS: &[Field] = &[
    ("peak.allocated", Sum, |g| g.memory.peak.into()),
    ("total.allocated", Sum, |g| g.memory.used.into()),
    ("startup.allocated", Sum, |g| g.memory.startup.into()),
    ("replication.backlog", Sum, |g| g.memory.backlog.into()),
    ("clients.slaves", Sum, |g| g.memory.replicas.into()),
    ("clients.normal", Sum, |g| g.clients.memory.into()),
    ("cluster.links", Sum, |g| g.memory.links.into()),
    ("aof.buffer", Sum, |g| g.memory.aof.into()),
    ("lua.caches", Sum, |g| (g.scripts.eval_bytes + g.scripts.script_bytes).into()),
    ("functions.caches", Sum, |g| (g.scripts.function_bytes + g.scripts.library_bytes).into()),
    (TABLES, Sum, |g| g.memory.tables.into()),
    // Tables grow in place, one segment at a time, so there is never a second table.
    ("overhead.db.hashtable.rehashing", Sum, |_| 0.into()),
    ("overhead.total", Sum, |g| g.memory.overhead().into()),
    ("db.dict.rehashing.count", Sum, |_| 0.into()),
    ("keys.count", Sum, |g| g.core.data.keys.sum(Keyspace::len).into()),
    ("keys.bytes-per-key", Sum, |g| {
        Value::Ratio(g.memory.dataset as f64, g.core.data.keys.sum(Keyspace::len) as f64)
    }),
    ("dataset.bytes", Sum, |g| g.memory.dataset.into()),
    ("dataset.percentage", Sum, |g| g.memory.dataset_percent()),
    ("peak.percentage", Sum, |g| Value::Percent(g.memory.used as f64, g.memory.peak as f64)),
    ("fragmentation", Sum, |g| g.fragmentation()),
    ("fragmentation.bytes", Sum, |g| g.fragmentation_bytes()),
];

const TABLES: &str = "overhead.db.hashtable.lut";

/// The figures that MEMORY DOCTOR checks.
const DOCTOR_FIELDS: &[Field] = &[
    ("used", Sum, |g| g.memory.used.into()),
    ("peak", Sum, |g| g.memory.peak.into()),
    ("fragmentation", Sum, |g| g.fragmentation()),
    ("fragmentation.bytes", Sum, |g| g.fragmentation_bytes()),
    ("bytes-per-client", Sum, |g| Value::Ratio(g.clients.memory as f64, g.clients.count as f64)),
];

/// The figures of MEMORY STATS.
pub fn stats(snapshot: &CoreSnapshot<'_>) -> Figures {
    Figures::collect(STATS, snapshot)
}

/// The figures of MEMORY DOCTOR.
pub fn doctor_figures(snapshot: &CoreSnapshot<'_>) -> Figures {
    Figures::collect(DOCTOR_FIELDS, snapshot)
}

/// Writes the reply of MEMORY STATS.
pub fn write_stats(figures: &Figures, reply: &mut Reply) {
    reply.map(1 + figures.shown().count());
    reply.bulk(b"db.0");
    reply.map(2);
    reply.bulk(b"overhead.hashtable.main");
    reply.integer(figures.number(TABLES).unwrap_or(0.0) as i64);
    // Expiry times are stored in the entries of the keys.
    reply.bulk(b"overhead.hashtable.expires");
    reply.integer(0);
    for (name, value) in figures.shown() {
        reply.bulk(name.as_bytes());
        let number = value.number().unwrap_or(0.0);
        match value {
            Value::Int(number) => reply.integer(*number),
            _ if name == "keys.bytes-per-key" => reply.integer(number as i64),
            _ => reply.double(number),
        }
    }
}

/// MEMORY DOCTOR gives no advice below this memory use, in bytes.
const DOCTOR_MIN: f64 = 5.0 * 1024.0 * 1024.0;

/// It reports a peak above this multiple of the current use.
const DOCTOR_PEAK: f64 = 1.5;

/// It reports fragmentation if resident memory exceeds the used memory by this factor and also by
/// `DOCTOR_RESIDENT_BYTES`.
const DOCTOR_RESIDENT: f64 = 1.4;

const DOCTOR_RESIDENT_BYTES: f64 = 10.0 * 1024.0 * 1024.0;

/// It reports clients that use more than this many bytes each, on average.
const DOCTOR_CLIENT: f64 = 200.0 * 1024.0;

/// MEMORY DOCTOR: describes unusual memory use in words.
pub fn doctor_report(signs: &Figures) -> String {
    let sign = |name| signs.number(name).unwrap_or(0.0);
    let (used, peak, per_client) = (sign("used"), sign("peak"), sign("bytes-per-client"));
    if used < DOCTOR_MIN {
        return "There is next to nothing held, so there is nothing to say about memory yet.\n".to_owned();
    }
    let mut text = String::new();
    if peak > used * DOCTOR_PEAK {
        let _ = writeln!(
            text,
            "- Memory use was {peak} bytes at its peak and is {used} now. What is free again is used before new \
             memory is asked for; MEMORY PURGE gives it back to the system."
        );
    }
    let ratio = sign("fragmentation");
    if ratio > DOCTOR_RESIDENT && sign("fragmentation.bytes") > DOCTOR_RESIDENT_BYTES {
        let _ = writeln!(
            text,
            "- The process holds {ratio:.2} times the memory its data takes: it is fragmented, as after a peak or \
             after many deletions, or taken by what is not counted as data. MEMORY PURGE may help.",
        );
    }
    if per_client > DOCTOR_CLIENT {
        let _ = writeln!(
            text,
            "- Clients take {per_client:.0} bytes each on average: replies that are not read, or long pipelines. See \
             qbuf, obl and omem in CLIENT LIST."
        );
    }
    if text.is_empty() {
        return "Nothing is odd about memory.\n".to_owned();
    }
    format!("What is odd about memory:\n\n{text}")
}

/// MEMORY PURGE: returns free memory of this core's heap to the system.
pub fn purge(call: &mut Call<'_>) -> CommandResult {
    // SAFETY: takes no pointers, and may be called at any time; it works on this thread's own heap.
    unsafe { libmimalloc_sys::mi_collect(true) };
    call.client.reply.ok();
    Ok(())
}

/// MEMORY MALLOC-STATS
pub fn malloc_stats(call: &mut Call<'_>) -> CommandResult {
    let mut text = String::new();
    // SAFETY: `take` gets `text`, which outlives the call, and C strings, which it only reads.
    unsafe { libmimalloc_sys::mi_stats_print_out(Some(take), (&raw mut text).cast()) };
    call.client.reply.verbatim("txt", &text);
    Ok(())
}

/// Appends a part of the allocator's report to `text`.
///
/// # Safety
/// `piece` must be a valid C string, and `text` must point to a `String` that nothing else accesses meanwhile.
unsafe extern "C" fn take(piece: *const c_char, text: *mut c_void) {
    // SAFETY: guaranteed by the caller.
    let (piece, text) = unsafe { (CStr::from_ptr(piece), &mut *text.cast::<String>()) };
    text.push_str(&piece.to_string_lossy());
}
