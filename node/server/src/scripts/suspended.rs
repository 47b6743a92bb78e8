//! The state of a script that was suspended because it exceeded its time limit. `scripts::run::resume` resumes
//! it.

use bytes::Bytes;
use commands::table::CommandRef;
use resp::Proto;
use scripting::Answer;

use crate::scripts::RemainingExec;

/// A suspended script.
pub struct SuspendedScript {
    /// The answer with which the engine resumes it.
    pub answer: Answer,
    /// The command that started it.
    pub command: CommandRef,
    /// The arguments of that command.
    pub args: Vec<Bytes>,
    /// The protocol version of the reply.
    pub proto: Proto,
    /// What follows when the script completes.
    pub then: AfterScript,
}

/// What follows after a script.
pub enum AfterScript {
    /// Its reply is sent to the client.
    Reply,
    /// The rest of its transaction runs.
    Exec(RemainingExec),
}
