//! The command log: slow commands, and those with a large request or reply, newest first.
//!
//! There are three logs of the same form, shown by COMMANDLOG (<https://valkey.io/commands/commandlog-get>). SLOWLOG
//! shows the first one.

pub mod handlers;
mod record;

use std::collections::VecDeque;
use std::ops::Range;

use commands::Args;
use config::Insight;

use crate::process::COMMAND_LOGS;

/// Maximum number of arguments kept per command, and of bytes kept per argument.
const ARGS_MAX: usize = 32;

const ARG_BYTES_MAX: usize = 128;

/// Why a command is logged. There is one log for each reason.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogReason {
    /// It took long.
    Slow,
    /// Its request is large.
    LargeRequest,
    /// Its reply is large.
    LargeReply,
}

impl LogReason {
    /// All reasons, with their names in COMMANDLOG.
    pub const NAMED: [(&'static str, LogReason); COMMAND_LOGS] = [
        ("slow", LogReason::Slow),
        ("large-request", LogReason::LargeRequest),
        ("large-reply", LogReason::LargeReply),
    ];
}

/// A logged command.
#[derive(Debug, Clone)]
pub struct Entry {
    /// Number in the log, ascending across all cores of the process. Entries of several cores are sorted by it.
    pub id: u64,
    /// Number among the entries of all three logs of this core.
    serial: u64,
    /// When the command ended, in unix seconds.
    pub at_s: u64,
    /// Its duration in microseconds, or its size in bytes.
    pub value: u64,
    /// Its arguments, shortened.
    pub args: Vec<Box<[u8]>>,
    /// Address of the client.
    pub peer: Box<str>,
    /// Name of the client.
    pub name: Box<[u8]>,
}

#[derive(Debug, Default)]
struct Log {
    entries: VecDeque<Entry>,
    max: usize,
    /// Minimum nanoseconds or bytes of a logged command; `u64::MAX` turns the log off.
    threshold: u64,
}

/// The three logs of a core.
#[derive(Debug, Default)]
pub struct CommandLog {
    logs: [Log; LogReason::NAMED.len()],
    next_serial: u64,
}

impl CommandLog {
    /// Applies the configured thresholds and lengths.
    pub fn apply_config(&mut self, insight: &Insight) {
        let rows = [
            (insight.slowlog_log_slower_than.saturating_mul(1000), insight.slowlog_max_len),
            (insight.commandlog_request_larger_than, insight.commandlog_large_request_max_len),
            (insight.commandlog_reply_larger_than, insight.commandlog_large_reply_max_len),
        ];
        for (log, (threshold, max)) in self.logs.iter_mut().zip(rows) {
            log.max = max as usize;
            log.threshold = if max == 0 { u64::MAX } else { u64::try_from(threshold).unwrap_or(u64::MAX) };
            log.entries.truncate(log.max);
        }
    }

    /// Whether a command of this duration in nanoseconds, or of this size in bytes, is logged.
    #[inline]
    pub fn is_over_threshold(&self, reason: LogReason, nanoseconds_or_bytes: u64) -> bool {
        nanoseconds_or_bytes >= self.logs[reason as usize].threshold
    }

    /// The serial number of the next entry.
    #[inline]
    pub fn mark(&self) -> u64 {
        self.next_serial
    }

    pub fn add(&mut self, reason: LogReason, id: u64, at_s: u64, value: u64, args: &Args<'_>) {
        let (log, serial) = (&mut self.logs[reason as usize], self.next_serial);
        self.next_serial += 1;
        let (peer, name) = (Box::default(), Box::default());
        log.entries.push_front(Entry { id, serial, at_s, value, args: shorten(args), peer, name });
        log.entries.truncate(log.max);
    }

    /// Sets the client of the entries with these serial numbers.
    pub fn set_client_of(&mut self, serials: Range<u64>, peer: &str, name: &[u8]) {
        for log in &mut self.logs {
            let since = log.entries.iter_mut().take_while(|entry| entry.serial >= serials.start);
            for entry in since.filter(|entry| entry.serial < serials.end) {
                (entry.peer, entry.name) = (peer.into(), name.into());
            }
        }
    }

    /// The entries of a log, newest first.
    pub fn entries(&self, reason: LogReason) -> impl ExactSizeIterator<Item = &Entry> {
        self.logs[reason as usize].entries.iter()
    }

    /// Maximum length of a log.
    pub fn max(&self, reason: LogReason) -> usize {
        self.logs[reason as usize].max
    }

    /// Deletes all entries of a log.
    pub fn clear(&mut self, reason: LogReason) {
        self.logs[reason as usize].entries.clear();
    }
}

fn shorten(args: &Args<'_>) -> Vec<Box<[u8]>> {
    let shown = if args.len() > ARGS_MAX { ARGS_MAX - 1 } else { args.len() };
    let mut words: Vec<Box<[u8]>> = args[..shown].iter().map(|arg| shorten_word(arg)).collect();
    if shown < args.len() {
        words.push(format!("... ({} more arguments)", args.len() - shown).into_bytes().into());
    }
    words
}

fn shorten_word(word: &[u8]) -> Box<[u8]> {
    if word.len() <= ARG_BYTES_MAX {
        return word.into();
    }
    let more = format!("... ({} more bytes)", word.len() - ARG_BYTES_MAX);
    [&word[..ARG_BYTES_MAX], more.as_bytes()].concat().into()
}
