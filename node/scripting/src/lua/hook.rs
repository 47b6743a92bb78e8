//! The time slices of scripts: after a number of instructions a script asks its core whether to continue.
//!
//! Lua calls a hook after that number of instructions. The hook suspends the fiber with [`Step::Slice`]. The core
//! resumes it at once or later, or tells it to stop. A script that must stop gets an error. If it catches the error
//! with `pcall`, the next instruction raises it again, until no `pcall` is left.

use std::cell::Cell;
use std::ffi::c_int;
use std::ptr::{self, NonNull};

use mlua_sys as ffi;

use super::function::host_of;
use super::stack::Stack;
use crate::step::{Answer, Step};

/// Instructions per time slice, which take some tens of microseconds.
const SLICE_INSTRUCTIONS: c_int = 10_000;

/// The hook of a Lua state.
#[derive(Debug)]
pub(crate) struct Hook {
    /// The main thread of the state, to which its coroutines belong.
    main: Cell<*mut ffi::lua_State>,
    killed: Cell<Option<&'static str>>,
}

impl Default for Hook {
    fn default() -> Hook {
        Hook { main: Cell::new(ptr::null_mut()), killed: Cell::new(None) }
    }
}

impl Stack<'_> {
    /// Enables the hook for the following code. Must be called on the state's main stack before each script.
    pub fn arm_hook(&mut self) {
        let hook = &self.host().hook;
        if hook.main.get().is_null() || hook.killed.take().is_some() {
            hook.main.set(self.raw());
            set(self.raw(), SLICE_INSTRUCTIONS);
        }
    }

    /// Makes each further instruction of the running script raise this error.
    pub fn kill(&mut self, text: &'static str) {
        let hook = &self.host().hook;
        hook.killed.set(Some(text));
        set(self.raw(), 1);
        set(hook.main.get(), 1);
    }
}

fn set(state: *mut ffi::lua_State, instructions: c_int) {
    // SAFETY: the state is live, as its users are; setting a hook allocates nothing.
    unsafe { ffi::lua_sethook(state, Some(on_count), ffi::LUA_MASKCOUNT, instructions) };
}

unsafe extern "C-unwind" fn on_count(state: *mut ffi::lua_State, _: *mut ffi::lua_Debug) {
    // SAFETY: a hook may use the state like a C function. `check_time_slice` leaves no Rust frame behind, and
    // nothing is owned here that the error could leak.
    unsafe {
        if check_time_slice(state) {
            ffi::lua_error(state);
        }
    }
}

/// Asks the core whether to continue. If not, pushes the error to raise and returns true.
///
/// # Safety
/// Called in a hook of a live state.
#[inline(never)]
unsafe fn check_time_slice(state: *mut ffi::lua_State) -> bool {
    // SAFETY: as the caller promises.
    let (host, thread) = unsafe { (&*host_of(state), NonNull::new_unchecked(state)) };
    let hook = &host.hook;
    if hook.killed.get().is_none() {
        match host.core_channel.request(Step::Slice) {
            Some(Answer::Kill(text)) => hook.killed.set(Some(text)),
            Some(_) => {}
            None => hook.killed.set(Some("ERR no script is running")),
        }
    }
    let Some(text) = hook.killed.get() else { return false };
    let was_bound = host.memory.set_enforced(false);
    // SAFETY: the state is live, and its memory limit is not enforced now.
    let mut stack = unsafe { Stack::of_call(thread) };
    stack.kill(text);
    stack.push_error_table(text.as_bytes());
    host.memory.set_enforced(was_bound);
    true
}
