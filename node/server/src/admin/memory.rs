//! MEMORY STATS, DOCTOR, PURGE and MALLOC-STATS.

use std::ffi::{CStr, c_char, c_void};
use std::fmt::Write as _;

use commands::CommandResult;
use resp::Reply;

use crate::admin::info::memory::TABLES;
use crate::client::call::Call;
use crate::telemetry::{Fields, Value};

/// Writes the reply of MEMORY STATS.
pub fn write_stats(fields: &Fields, reply: &mut Reply) {
    reply.map(1 + fields.shown().count());
    reply.bulk(b"db.0");
    reply.map(2);
    reply.bulk(b"overhead.hashtable.main");
    reply.integer(fields.number(TABLES).unwrap_or(0.0) as i64);
    // Expiry times are stored in the entries of the keys.
    reply.bulk(b"overhead.hashtable.expires");
    reply.integer(0);
    for (name, value) in fields.shown() {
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
pub fn doctor_report(symptoms: &Fields) -> String {
    let value = |name| symptoms.number(name).unwrap_or(0.0);
    let (used, peak, per_client) = (value("used"), value("peak"), value("bytes-per-client"));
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
    let ratio = value("fragmentation");
    if ratio > DOCTOR_RESIDENT && value("fragmentation.bytes") > DOCTOR_RESIDENT_BYTES {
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

/// MEMORY PURGE: returns free memory to the system.
pub fn purge(call: &mut Call<'_>) -> CommandResult {
    runtime::allocator::purge();
    call.client.reply_mut().ok();
    Ok(())
}

/// MEMORY MALLOC-STATS
pub fn malloc_stats(call: &mut Call<'_>) -> CommandResult {
    let mut text = String::new();
    // SAFETY: `take` gets `text`, which outlives the call, and C strings, which it only reads.
    unsafe { mimalloc::sys::mi_stats_print_out(Some(take), (&raw mut text).cast()) };
    call.client.reply_mut().verbatim("txt", &text);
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
