//! Tasks: work of a core that waits for a socket, a file or a timer.

use std::cell::RefCell;
use std::rc::Rc;

/// Starts tasks on this core.
pub trait Spawn: Sized + 'static {
    /// Starts a task. It gets the same host as its starter, and must not keep it borrowed across an `await`.
    fn spawn<T: Future<Output = ()> + 'static>(&self, task: impl FnOnce(Rc<RefCell<Self>>) -> T + 'static);
}
