//! A core's side of calls: it asks a core of another process, or answers one. Calls have no order, and are not repeated.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use base::NodeId;
use bytes::Bytes;
use cluster::trunk::{Caller, Failure};
use futures_lite::future;
use runtime::{allocator, executor};

use super::mail::{Mail, Request};
use crate::core::Core;

/// Who reads a request. It is the first byte.
#[derive(Clone, Copy)]
pub enum Service {
    /// A part of a search.
    Search = 0,
    /// The definitions of indexes.
    Indexes = 1,
}

fn serve(core: &mut Core, service: Service, request: &[u8], responder: Responder) {
    match service {
        Service::Search => crate::search::serve(core, request, responder),

        Service::Indexes => crate::definitions::indexes::serve(core, request, responder),
    }
}

pub(super) async fn receive(core: Rc<RefCell<Core>>) {
    let (mail, index) = (core.borrow().shared.bus_mail.clone(), core.borrow().env.index());
    let queue = &mail.inbox(index).calls;
    loop {
        queue.filled().await;
        queue.take(|batch| {
            for (caller, body) in batch {
                let responder = Responder { mail: mail.clone(), caller: Some(*caller) };
                let is_meant = |service: &Service| body.first() == Some(&(*service as u8));
                if let Some(service) = [Service::Search, Service::Indexes].into_iter().find(is_meant) {
                    serve(&mut core.borrow_mut(), service, &body[1..], responder);
                }
            }
        });
        future::yield_now().await;
    }
}

/// Takes the reply to a request, on any core. If it is dropped instead, the call fails as [`Failure::Lost`].
pub struct Responder {
    mail: Arc<Mail>,
    caller: Option<Caller>,
}

impl Responder {
    /// Sends the reply.
    pub fn reply(mut self, body: &[u8]) {
        self.end(Ok(body));
    }

    fn end(&mut self, outcome: Result<&[u8], Failure>) {
        if let Some(caller) = self.caller.take() {
            self.mail.call(|| Request::Reply(caller, outcome.map(Bytes::copy_from_slice)));
        }
    }
}

impl Drop for Responder {
    fn drop(&mut self) {
        self.end(Err(Failure::Lost));
    }
}

/// Sends a request to `node` at once. To drop the future abandons the call.
pub fn ask(
    core: &Core,
    node: NodeId,
    service: Service,
    request: &[u8],
    timeout: Duration,
) -> impl Future<Output = Result<Vec<u8>, Failure>> + use<> {
    let call = core.cluster.callee(node).map(|target| {
        let mail = core.shared.bus_mail.clone();
        let number = mail.open_calls.last_number.fetch_add(1, Ordering::Relaxed);
        mail.open_calls.change(|calls| calls.insert(number, State::default()));
        mail.call(|| Request::Ask(number, target.clone(), [&[service as u8], request].concat().into()));
        OpenCall { mail, number }
    });
    let sent = std::time::Instant::now();
    async move {
        let (call, left) = (call?, timeout.saturating_sub(sent.elapsed()));
        executor::with_timeout(left, poll_fn(|context| call.poll(context))).await.ok_or(Failure::Timeout)?
    }
}

/// The calls that the cores of this process wait for.
#[derive(Default)]
pub(super) struct OpenCalls {
    last_number: AtomicU64,
    states: Mutex<BTreeMap<u64, State>>,
}

#[derive(Default)]
struct State {
    outcome: Option<Result<Bytes, Failure>>,
    waker: Option<Waker>,
}

impl OpenCalls {
    fn change<R>(&self, change: impl FnOnce(&mut BTreeMap<u64, State>) -> R) -> R {
        allocator::shared(|| change(&mut self.states.lock().unwrap_or_else(PoisonError::into_inner)))
    }

    pub(super) fn answer(&self, number: u64, outcome: Result<Bytes, Failure>) {
        let waker = self.change(|calls| {
            let state = calls.get_mut(&number)?;
            state.outcome = Some(outcome);
            state.waker.take()
        });
        waker.into_iter().for_each(Waker::wake);
    }
}

struct OpenCall {
    mail: Arc<Mail>,
    number: u64,
}

impl OpenCall {
    fn poll(&self, context: &Context) -> Poll<Result<Vec<u8>, Failure>> {
        let outcome = self.mail.open_calls.change(|calls| {
            let state = calls.get_mut(&self.number)?;
            state.waker = Some(context.waker().clone());
            state.outcome.take()
        });
        let Some(body) = outcome.transpose()? else { return Poll::Pending };
        let own = body.to_vec();
        allocator::shared(|| drop(body));
        Poll::Ready(Ok(own))
    }
}

impl Drop for OpenCall {
    fn drop(&mut self) {
        self.mail.open_calls.change(|calls| drop(calls.remove(&self.number)));
    }
}
