//! The server log, in Redis's line format or in Valkey's logfmt and JSON.
//!
//! There is one log per process. Each line is a single write, so lines of several cores are not mixed. As in Redis,
//! the file is opened for each line, so log rotation can move it at any time.

mod bursts;

use std::cell::{Cell, RefCell};
use std::fs::File;
use std::io::{self, Write};
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, RwLock};

pub use bursts::Bursts;

use crate::clock;

/// Log levels (`loglevel`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// `debug`
    Debug,
    /// `verbose`
    Verbose,
    /// `notice`
    Notice,
    /// `warning`
    Warning,
}

static LEVEL: AtomicU8 = AtomicU8::new(Level::Notice as u8);
static OUTPUT: RwLock<Output> =
    RwLock::new(Output { file: String::new(), format: Format::Legacy, timestamp: Timestamp::Legacy });

thread_local! {
    static CORE: Cell<Option<u16>> = const { Cell::new(None) };
    static ROLE: Cell<char> = const { Cell::new('M') };
    static BURSTS: RefCell<Option<Arc<Bursts>>> = const { RefCell::new(None) };
}

/// The core and the role that the lines of a thread name.
pub(crate) struct Identity(Option<u16>, char);

impl Default for Identity {
    fn default() -> Identity {
        Identity(None, 'M')
    }
}

impl Identity {
    /// Exchanges it with that of the calling thread.
    pub(crate) fn swap(&mut self) {
        *self = Identity(CORE.replace(self.0), ROLE.replace(self.1));
    }
}

/// The form of a line (`log-format`).
#[derive(Debug, Clone, Copy)]
pub enum Format {
    /// `PID:ROLE TIME * [core N] TEXT`
    Legacy,
    /// `pid=... role=... timestamp="..." level=... core=... message="..."`
    Logfmt,
    /// An object with the same fields.
    Json,
}

/// The form of a line's time (`log-timestamp-format`).
#[derive(Debug, Clone, Copy)]
pub enum Timestamp {
    /// `22 Nov 2026 11:58:00.123`
    Legacy,
    /// `2026-11-22T11:58:00.123+01:00`
    Iso8601,
    /// Milliseconds since 1970.
    Milliseconds,
}

/// Where and how lines are written.
pub struct Output {
    /// Path of the log file; empty for standard output.
    pub file: String,
    /// The form of a line.
    pub format: Format,
    /// The form of its time.
    pub timestamp: Timestamp,
}

/// Sets the level and the output.
pub fn configure(level: Level, output: Output) {
    LEVEL.store(level as u8, Ordering::Relaxed);
    *OUTPUT.write().unwrap_or_else(|e| e.into_inner()) = output;
}

/// Names `core` in all further lines of this thread.
pub fn set_core(core: u16) {
    CORE.set(Some(core));
}

/// Sets the role in further lines of this thread.
pub fn set_replica(is_replica: bool) {
    ROLE.set(if is_replica { 'S' } else { 'M' });
}

/// The role of this thread's core.
pub fn role() -> char {
    ROLE.get()
}

/// Logs an event of the whole process, whichever core has noticed it.
pub fn process_notice(text: &str) {
    write_for_process(Level::Notice, text);
}

fn write_for_process(level: Level, text: &str) {
    let core = CORE.take();
    write(level, role(), text);
    CORE.set(core);
}

/// Counts the further routine lines of this thread in `bursts`.
pub fn set_bursts(bursts: Arc<Bursts>) {
    BURSTS.set(Some(bursts));
}

/// Writes a line that many cores have for one event, unless there were enough of its kind. A verbose log has them all.
pub fn write_routine(level: Level, text: &str) {
    let admits =
        |bursts: &Arc<Bursts>| enabled(Level::Verbose) || bursts.admit(level, text, clock::unix_ms());
    if enabled(level) && BURSTS.with_borrow(|bursts| bursts.as_ref().is_none_or(admits)) {
        write(level, role(), text);
    }
}

/// Whether lines of `level` are written.
pub fn enabled(level: Level) -> bool {
    level as u8 >= LEVEL.load(Ordering::Relaxed)
}

/// Writes a line. `role` is `M` for a master, `S` for a replica and `X` for the whole process.
pub fn write(level: Level, role: char, text: &str) {
    if !enabled(level) {
        return;
    }
    let output = OUTPUT.read().unwrap_or_else(|e| e.into_inner());
    let (line, path) = (line(&output, level, role, text), &output.file);
    // A log that cannot be written must not stop the server.
    let _ = match (!path.is_empty()).then(|| open(path)) {
        Some(Ok(mut file)) => file.write_all(line.as_bytes()),
        Some(Err(_)) | None => io::stdout().lock().write_all(line.as_bytes()),
    };
}

/// Opens the log file for a line. If that fails, the line goes to standard output.
///
/// # Errors
/// Those of opening a file.
pub fn open(path: &str) -> io::Result<File> {
    File::options().append(true).create(true).open(path)
}

fn line(output: &Output, level: Level, role: char, text: &str) -> String {
    let (pid, time) = (std::process::id(), local_time(output.timestamp));
    let (mark, level) = match level {
        Level::Debug => ('.', "debug"),
        Level::Verbose => ('-', "info"),
        Level::Notice => ('*', "notice"),
        Level::Warning => ('#', "warning"),
    };
    let name = if role == 'S' { "replica" } else { "primary" };
    let core = |before, after| CORE.get().map(|core| format!("{before}{core}{after}")).unwrap_or_default();
    match output.format {
        Format::Legacy => {
            format!("{pid}:{role} {time} {mark} {}{}\n", core("[core ", "] "), escape(text, false))
        }
        Format::Logfmt => format!(
            "pid={pid} role={name} timestamp=\"{time}\" level={level} {}message=\"{}\"\n",
            core("core=", " "),
            escape(text, true)
        ),
        Format::Json => format!(
            "{{\"pid\":{pid},\"role\":\"{name}\",\"timestamp\":\"{time}\",\"level\":\"{level}\",{}\"message\":\"{}\"}}\n",
            core("\"core\":", ","),
            escape(text, true)
        ),
    }
}

/// Escapes as JSON does, so that a user's text can end neither the line nor the quotes around it.
fn escape(text: &str, is_quoted: bool) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '"' | '\\' if is_quoted => escaped.extend(['\\', c]),
            '\n' => escaped.push_str("\\n"),
            c if c.is_control() => escaped.push_str(&format!("\\u{:04x}", u32::from(c))),
            c => escaped.push(c),
        }
    }
    escaped
}

/// The current local time.
fn local_time(format: Timestamp) -> String {
    const MONTHS: [&str; 12] =
        ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];
    let now = clock::unix_ms();
    let seconds = (now / 1000) as libc::time_t;
    // SAFETY: `tm` is plain data for which all zeros are valid.
    let mut tm: libc::tm = unsafe { std::mem::zeroed() };
    // SAFETY: both pointers are to live values of the right types; a null return leaves `tm` zeroed.
    unsafe { libc::localtime_r(&seconds, &mut tm) };
    let (year, month, day) = (1900 + tm.tm_year, tm.tm_mon.clamp(0, 11) as usize, tm.tm_mday);
    let time = format!("{:02}:{:02}:{:02}.{:03}", tm.tm_hour, tm.tm_min, tm.tm_sec, now % 1000);
    match format {
        Timestamp::Legacy => format!("{day:02} {} {year} {time}", MONTHS[month]),
        Timestamp::Iso8601 => {
            let (sign, minutes) = (if tm.tm_gmtoff < 0 { '-' } else { '+' }, tm.tm_gmtoff.abs() / 60);
            format!("{year}-{:02}-{day:02}T{time}{sign}{:02}:{:02}", month + 1, minutes / 60, minutes % 60)
        }
        Timestamp::Milliseconds => now.to_string(),
    }
}

/// Logs an event of normal operation.
#[macro_export]
macro_rules! notice {
    ($($arg:tt)*) => { $crate::log::write($crate::log::Level::Notice, $crate::log::role(), &format!($($arg)*)) };
}
/// Like [`notice`], by [`write_routine`].
#[macro_export]
macro_rules! routine {
    ($($arg:tt)*) => { $crate::log::write_routine($crate::log::Level::Notice, &format!($($arg)*)) };
}
/// Like [`warning`], by [`write_routine`].
#[macro_export]
macro_rules! routine_warning {
    ($($arg:tt)*) => { $crate::log::write_routine($crate::log::Level::Warning, &format!($($arg)*)) };
}
/// Logs a problem that needs an operator's attention.
#[macro_export]
macro_rules! warning {
    ($($arg:tt)*) => { $crate::log::write($crate::log::Level::Warning, $crate::log::role(), &format!($($arg)*)) };
}
/// Logs details, for example about single clients.
#[macro_export]
macro_rules! verbose {
    ($($arg:tt)*) => {
        if $crate::log::enabled($crate::log::Level::Verbose) {
            $crate::log::write($crate::log::Level::Verbose, $crate::log::role(), &format!($($arg)*))
        }
    };
}
/// Logs details for debugging the server.
#[macro_export]
macro_rules! debug {
    ($($arg:tt)*) => {
        if $crate::log::enabled($crate::log::Level::Debug) {
            $crate::log::write($crate::log::Level::Debug, $crate::log::role(), &format!($($arg)*))
        }
    };
}
pub use {debug, notice, routine, routine_warning, verbose, warning};
