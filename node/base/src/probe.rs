//! What the simulator needs from inside the server: marks in rare branches, and limits that it can make small.
//!
//! A mark tells the simulator that a rare branch was taken, so that a long run can list the branches that it never
//! reached. A small limit lets a few hundred short keys fill a queue or outlast a time slice. A real server installs
//! nothing: its marks do nothing, and its limits have their usual values.
//!
//! This is decided at run time, because Cargo would also turn on a feature of the simulator in a server that is built
//! with it. So neither [`mark`] nor [`limit`] belongs on the path of an ordinary request.

use std::sync::OnceLock;

/// Declares [`Mark`] from a table of names with their descriptions.
macro_rules! marks {
    ($($(#[$description:meta])+ $name:ident,)+) => {
        /// A rare branch of the server.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Mark {
            $($(#[$description])+ $name,)+
        }

        impl Mark {
            /// All marks. The index of a mark is `mark as usize`.
            pub const ALL: &[Mark] = &[$(Mark::$name,)+];

            /// The name of the mark, as it is written in the code.
            pub fn name(self) -> &'static str {
                match self {
                    $(Mark::$name => stringify!($name),)+
                }
            }
        }
    };
}

marks! {
    /// The kernel holds completions that did not fit into the completion queue.
    CompletionQueueOverflows,
}

/// What the simulator has installed.
struct Probe {
    on_mark: fn(Mark),
    small_limits: bool,
}

static PROBE: OnceLock<Probe> = OnceLock::new();

/// Makes the process report its marks to `on_mark`, and chooses its limits. Only the simulator calls this, before the
/// server starts.
///
/// # Panics
///
/// Panics if it is called twice in a process.
pub fn install(on_mark: fn(Mark), small_limits: bool) {
    assert!(PROBE.set(Probe { on_mark, small_limits }).is_ok(), "a probe is already installed");
}

/// Reports that a rare branch was taken.
#[cold]
pub fn mark(mark: Mark) {
    if let Some(probe) = PROBE.get() {
        (probe.on_mark)(mark);
    }
}

/// Returns `usual`, or `small` if the simulator has asked for small limits. The code must be correct with both.
pub fn limit<T>(usual: T, small: T) -> T {
    if PROBE.get().is_some_and(|probe| probe.small_limits) { small } else { usual }
}
