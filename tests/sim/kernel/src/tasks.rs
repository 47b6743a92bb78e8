//! The tasks of a test, and their timers. A task takes no virtual time.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use crate::baton::Waiter;
use crate::state::{Kernel, Time, with};

struct Slot {
    /// `None` while it is polled, and after its end.
    future: Option<Pin<Box<dyn Future<Output = ()>>>>,
    waker: Waker,
    is_ready: bool,
    is_cancelled: bool,
}

/// All tasks.
#[derive(Default)]
pub struct Tasks {
    slots: Vec<Slot>,
    ready: VecDeque<usize>,
    current: usize,
}

impl Tasks {
    /// Makes a task ready.
    pub fn wake(&mut self, id: usize) {
        if !std::mem::replace(&mut self.slots[id].is_ready, true) {
            self.ready.push_back(id);
        }
    }

    /// The task that has been ready longest.
    pub fn take_ready(&mut self) -> Option<usize> {
        self.ready.pop_front().inspect(|id| self.slots[*id].is_ready = false)
    }
}

struct TaskWaker(usize);

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        with(|k| k.wake(Waiter::Task(self.0)));
    }
}

/// Runs a task until it waits.
pub fn poll(id: usize) {
    let (future, waker, is_cancelled) = with(|k| {
        k.tasks.current = id;
        let slot = &mut k.tasks.slots[id];
        (slot.future.take(), slot.waker.clone(), slot.is_cancelled)
    });
    if let Some(mut future) = future
        && !is_cancelled
        && future.as_mut().poll(&mut Context::from_waker(&waker)).is_pending()
    {
        with(|k| k.tasks.slots[id].future = Some(future));
    }
}

/// Waits until `check` has a result. If it has none, it must arrange for the waiter to be woken.
pub async fn wait_for<T>(mut check: impl FnMut(&mut Kernel, Waiter) -> Option<T>) -> T {
    poll_fn(|_| with(|k| check(k, Waiter::Task(k.tasks.current))).map_or(Poll::Pending, Poll::Ready)).await
}

/// A running task, and the future of its result. The task continues if this is dropped.
pub struct Task<T> {
    id: usize,
    end: Rc<RefCell<(Option<T>, Option<Waker>)>>,
}

impl<T> Task<T> {
    /// Ends the task where it waits.
    pub fn cancel(self) {
        with(|k| {
            k.tasks.slots[self.id].is_cancelled = true;
            k.wake(Waiter::Task(self.id));
        });
    }
}

impl<T> Future for Task<T> {
    type Output = T;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<T> {
        let (result, waker) = &mut *self.end.borrow_mut();
        *waker = Some(context.waker().clone());
        result.take().map_or(Poll::Pending, Poll::Ready)
    }
}

/// Starts a task.
pub fn spawn<T: 'static>(future: impl Future<Output = T> + 'static) -> Task<T> {
    let end = Rc::new(RefCell::new((None, None::<Waker>)));
    let kept = end.clone();
    let future = Box::pin(async move {
        let result = future.await;
        if let (_, Some(waker)) = kept.replace((Some(result), None)) {
            waker.wake();
        }
    });
    with(|k| {
        let id = k.tasks.slots.len();
        let waker = Waker::from(Arc::new(TaskWaker(id)));
        k.tasks.slots.push(Slot { future: Some(future), waker, is_ready: false, is_cancelled: false });
        k.wake(Waiter::Task(id));
        Task { id, end }
    })
}

/// The virtual time since the start of the run.
pub fn now() -> Duration {
    Duration::from_nanos(with(|k| k.now))
}

/// Waits for `time`.
pub async fn sleep(time: Duration) {
    let end = with(|k| {
        let (end, task) = (k.now.saturating_add(time.as_nanos() as Time), k.tasks.current);
        k.at(end, move |k| k.wake(Waiter::Task(task)));
        end
    });
    wait_for(|k, _| (k.now >= end).then_some(())).await;
}

/// The result of `future`, or `None` if it has none within `limit`.
pub async fn timeout<T>(limit: Duration, future: impl Future<Output = T>) -> Option<T> {
    let (mut future, mut end) = (pin!(future), pin!(sleep(limit)));
    poll_fn(|context| match future.as_mut().poll(context) {
        Poll::Ready(result) => Poll::Ready(Some(result)),
        Poll::Pending => end.as_mut().poll(context).map(|()| None),
    })
    .await
}
