//! Lua scripts and functions for EVAL and FCALL, independent of the server.
//!
//! An [`Engine`] holds the compiled scripts and libraries of one core. When a running script needs something from
//! outside (a command, a log line, more time), it returns a [`Step`] and is suspended until the step is answered. So
//! this crate needs no commands and no clock, and the core can do other work while a script is suspended.
//!
//! Layers, from the bottom: `lua` is a safe wrapper of the C library. `sandbox` defines the environment of scripts.
//! `api` and `libs` implement Redis's functions. `convert` converts between RESP and Lua values. `fiber` is the stack
//! that scripts run on. `scripts` and `functions` store compiled code, `catalog` shows its texts to other threads, and
//! `outline` reads which commands a script can call.

mod api;
mod catalog;
mod convert;
mod engine;
mod fiber;
mod flags;
mod functions;
mod host;
mod job;
mod libs;
mod lua;
mod number;
mod outline;
mod rand48;
mod sandbox;
mod scripts;
mod step;
mod text;

pub use catalog::Catalog;
pub use engine::{Engine, Settings, Usage};
pub use flags::Flags;
pub use functions::{Function, Library};
pub use outline::{Argument, Outline};
pub use sandbox::Version;
pub use scripts::Script;
pub use step::{Answer, Call, Finished, LogLevel, PropagateTo, Step};
pub use text::Text;
