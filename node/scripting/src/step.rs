//! The messages between a running script and its core.

use resp::{Proto, Reply};
use smallvec::SmallVec;

/// A request of a script that is suspended until it is answered.
pub enum Step {
    /// `redis.call` or `redis.pcall`: run this command.
    Call(Box<Call>),
    /// `redis.acl_check_cmd`: check whether the user may run this command.
    Permission(Box<Call>),
    /// `redis.log`: write a line to the server's log.
    Log(LogLevel, String),
    /// A time slice has ended: continue or stop.
    Slice,
    /// The script has finished.
    Done(Finished),
}

/// The core's answer to a [`Step`].
pub enum Answer {
    /// The command ran. The call contains its reply.
    Replied(Box<Call>),
    /// The command did not run. The error begins with its code and is already counted in the statistics.
    Refused(Box<Call>, String),
    /// `acl_check_cmd`: whether the user may run the command. `None` if the command does not exist.
    Permission(Option<bool>),
    /// Continue.
    Continue,
    /// Stop with this error, even if the script tries to catch it.
    Kill(&'static str),
}

/// A command called by a script. It is passed back and forth, so that its buffers can be reused.
#[derive(Debug, Default)]
pub struct Call {
    bytes: Vec<u8>,
    /// The end of each argument in `bytes`.
    ends: Vec<usize>,
    /// The reply, in the protocol version that the script chose (`redis.setresp`).
    pub reply: Reply,
    /// Where the effects are propagated (`redis.set_repl`).
    pub propagate_to: PropagateTo,
}

/// The destinations to which a command is propagated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PropagateTo {
    /// The append-only file.
    pub aof: bool,
    /// The replicas.
    pub replicas: bool,
}

/// Levels of `redis.log`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(missing_docs, reason = "each is its own name")]
pub enum LogLevel {
    Debug,
    Verbose,
    Notice,
    Warning,
}

/// The result of a script or of loading a library.
#[derive(Debug, Default)]
pub struct Finished {
    /// The reply, which may be an error.
    pub reply: Reply,
    /// Whether the reply is an error.
    pub failed: bool,
    /// Codes of the errors in the reply that are not yet counted in the statistics.
    pub errors: Vec<String>,
}

impl Default for PropagateTo {
    fn default() -> PropagateTo {
        PropagateTo { aof: true, replicas: true }
    }
}

impl Call {
    /// Clears the call for the next command, whose reply will be in `proto`.
    pub(crate) fn begin(&mut self, proto: Proto, spread: PropagateTo) {
        self.bytes.clear();
        self.ends.clear();
        self.propagate_to = spread;
        let buffer = std::mem::take(&mut self.reply).into_buffer();
        self.reply = Reply::with_buffer(buffer, proto);
    }

    /// Adds an argument.
    pub(crate) fn push(&mut self, word: &[u8]) {
        self.bytes.extend_from_slice(word);
        self.ends.push(self.bytes.len());
    }

    /// Frees the memory of an unusually large command, and lets go of the values that its reply shares with the keys.
    pub(crate) fn shrink(&mut self) {
        const KEEP_BYTES: usize = 64 * 1024;
        const KEEP_WORDS: usize = 1024;
        self.bytes.clear();
        self.bytes.shrink_to(KEEP_BYTES);
        self.ends.clear();
        self.ends.shrink_to(KEEP_WORDS);
        self.reply.clear_and_shrink(KEEP_BYTES);
    }

    /// The arguments, with the command name first. There is at least one.
    pub fn words(&self) -> SmallVec<&[u8], 12> {
        let starts = [0].into_iter().chain(self.ends.iter().copied());
        starts.zip(&self.ends).map(|(from, to)| &self.bytes[from..*to]).collect()
    }
}
