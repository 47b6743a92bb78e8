//! The jobs that run on the fiber: calling a script or function, or loading a library.

use std::ffi::c_int;
use std::rc::Rc;

use resp::Reply;

use crate::convert::write_reply;
use crate::host::Failure;
use crate::lua::{CallError, Lua};
use crate::sandbox::{EvalGlobals, on_error};
use crate::step::Finished;

/// A Lua function and its arguments on the stack of a state, to be called.
pub(crate) struct Job {
    pub lua: Rc<Lua>,
    /// Number of arguments.
    pub arguments: c_int,
    /// Where a script of EVAL has its arguments instead.
    pub globals: Option<Rc<EvalGlobals>>,
    /// The buffer for the reply, in the client's protocol version. `None` if the return value is not needed.
    pub reply: Option<Reply>,
}

impl Job {
    /// Calls the function. Returns its reply, and the failure if there was one; the caller adds the script's name to
    /// that.
    pub fn run(self) -> (Finished, Option<Failure>) {
        let mut stack = self.lua.stack();
        let host = self.lua.host();
        let mut finished = Finished::default();
        let failure = match stack.call(self.arguments, on_error) {
            Ok(()) => {
                if let Some(reply) = self.reply {
                    finished.reply = reply;
                    write_reply(&mut stack, host.proto.get(), &mut finished);
                }
                None
            }
            Err(error) => {
                finished.reply = self.reply.unwrap_or_default();
                Some(failure(error, host.failure.take()))
            }
        };
        stack.truncate(0);
        if let Some(globals) = self.globals.filter(|_| host.memory.needs_collection()) {
            // KEYS and ARGV are garbage too.
            stack.push_nil();
            stack.push_nil();
            globals.set_arguments(&mut stack);
        }
        stack.collect_if_filling();
        (finished, failure)
    }
}

fn failure(error: CallError, noted: Option<Failure>) -> Failure {
    match (error, noted) {
        (CallError::Raised, Some(failure)) => failure,
        (CallError::Raised, None) => Failure::Lua("execution failure".to_owned()),
        (CallError::Lua(text), _) => Failure::Lua(text),
    }
}
