//! The tasks of a core and their scheduling.
//!
//! A task that is woken up runs in the core's next event loop iteration. A task that yields during long work
//! ([`yield_now`]) continues when the core has time besides its clients, or at the latest when the event loop's slice
//! interval is over.

use std::cell::{Cell, RefCell};
use std::collections::{HashMap, VecDeque};
use std::future::{Future, poll_fn};
use std::io;
use std::mem::ManuallyDrop;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::pin::Pin;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, Wake, Waker};

use super::{signal, timers};
use crate::ring::operation;

thread_local! {
    /// Never dropped, because a core runs until its process ends.
    static TASKS: ManuallyDrop<Tasks> = ManuallyDrop::default();
}

type Task = Pin<Box<dyn Future<Output = ()>>>;

/// The tasks of this thread.
#[derive(Default)]
struct Tasks {
    /// `None` while the task runs.
    tasks: RefCell<HashMap<u64, Option<Task>>>,
    last_id: Cell<u64>,
    ready: RefCell<VecDeque<Arc<TaskWaker>>>,
    /// Tasks that yielded during long work.
    yielded: RefCell<Vec<Waker>>,
    inbox: RefCell<Option<Arc<Inbox>>>,
    /// Set while this thread works for another core.
    of_other_core: RefCell<Option<Vec<Task>>>,
}

/// Tasks that another thread has started for a core.
#[derive(Default)]
pub(crate) struct Spawned(Vec<Task>);

impl Spawned {
    /// Keeps the tasks that `work` starts.
    pub(crate) fn collect(&mut self, work: impl FnOnce()) {
        TASKS.with(|tasks| tasks.of_other_core.replace(Some(std::mem::take(&mut self.0))));
        work();
        self.0 = TASKS.with(|tasks| tasks.of_other_core.take()).unwrap_or_default();
    }

    /// Starts them on the calling thread.
    pub(crate) fn start(self) {
        self.0.into_iter().for_each(start);
    }
}

/// Tasks of one thread that other threads have woken up.
struct Inbox {
    woken: Mutex<Vec<Arc<TaskWaker>>>,
    /// Wakes up that thread.
    event_fd: OwnedFd,
}

struct TaskWaker {
    id: u64,
    /// Whether it is in `ready` or in the inbox.
    queued: AtomicBool,
    inbox: Arc<Inbox>,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        if self.queued.swap(true, Ordering::AcqRel) {
            return;
        }
        TASKS.with(|tasks| {
            let own = tasks.inbox.borrow();
            if own.as_ref().is_some_and(|own| Arc::ptr_eq(own, &self.inbox)) {
                tasks.ready.borrow_mut().push_back(self);
            } else {
                let inbox = self.inbox.clone();
                inbox.woken.lock().unwrap_or_else(PoisonError::into_inner).push(self);
                signal(inbox.event_fd.as_raw_fd());
            }
        });
    }
}

/// Prepares this thread for tasks. Signalling `event_fd` wakes it up.
///
/// # Errors
/// A system error, such as too many open descriptors.
pub fn init(event_fd: &OwnedFd) -> io::Result<()> {
    let inbox = Arc::new(Inbox { woken: Mutex::default(), event_fd: event_fd.try_clone()? });
    let signals = Rc::new(event_fd.as_fd().try_clone_to_owned()?);
    TASKS.with(|tasks| tasks.inbox.replace(Some(inbox.clone())));
    spawn_local(async move {
        // Reading fails only on a closed descriptor, and this task owns it.
        while operation::signalled(&signals).await.is_ok() {
            // The list keeps its memory, which counts for the thread that has allocated it.
            let mut woken = inbox.woken.lock().unwrap_or_else(PoisonError::into_inner);
            TASKS.with(|tasks| tasks.ready.borrow_mut().extend(woken.drain(..)));
        }
    });
    Ok(())
}

/// Starts a task on this core. It first runs in the next event loop iteration, never inside this call.
pub fn spawn_local(task: impl Future<Output = ()> + 'static) {
    start(Box::pin(task));
}

fn start(task: Task) {
    TASKS.with(|tasks| {
        if let Some(others) = &mut *tasks.of_other_core.borrow_mut() {
            return others.push(task);
        }
        let id = tasks.last_id.get() + 1;
        tasks.last_id.set(id);
        tasks.tasks.borrow_mut().insert(id, Some(task));
        let inbox = tasks.inbox.borrow().clone().expect("tasks are for threads that have begun");
        tasks.ready.borrow_mut().push_back(Arc::new(TaskWaker { id, queued: AtomicBool::new(true), inbox }));
    });
}

/// Runs each ready task once. With `slices`, also continues the tasks that yielded during long work.
pub fn run_ready(slices: bool) {
    timers::wake_due();
    if slices {
        TASKS.with(|tasks| tasks.yielded.take()).into_iter().for_each(Waker::wake);
    }
    // Tasks that become ready meanwhile wait for the next event loop iteration, so that clients are served in between.
    for _ in 0..TASKS.with(|tasks| tasks.ready.borrow().len()) {
        let Some(waker) = TASKS.with(|tasks| tasks.ready.borrow_mut().pop_front()) else { return };
        run(waker);
    }
}

fn run(waker: Arc<TaskWaker>) {
    let id = waker.id;
    waker.queued.store(false, Ordering::Release);
    let task = TASKS.with(|tasks| tasks.tasks.borrow_mut().get_mut(&id).and_then(Option::take));
    let Some(mut task) = task else { return };
    let waker = Waker::from(waker);
    let done = task.as_mut().poll(&mut Context::from_waker(&waker)).is_ready();
    TASKS.with(|tasks| {
        let mut tasks = tasks.tasks.borrow_mut();
        if done {
            tasks.remove(&id);
        } else {
            tasks.insert(id, Some(task));
        }
    });
}

/// Whether a task is ready for the next event loop iteration.
pub fn has_ready() -> bool {
    TASKS.with(|tasks| !tasks.ready.borrow().is_empty())
}

/// Whether a task has yielded during long work.
pub fn has_yielded() -> bool {
    TASKS.with(|tasks| !tasks.yielded.borrow().is_empty())
}

/// Lets clients and other tasks run during long work.
pub async fn yield_now() {
    let mut has_yielded = false;
    poll_fn(|context| {
        if std::mem::replace(&mut has_yielded, true) {
            return Poll::Ready(());
        }
        TASKS.with(|tasks| tasks.yielded.borrow_mut().push(context.waker().clone()));
        Poll::Pending
    })
    .await;
}
