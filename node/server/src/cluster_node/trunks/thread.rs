//! The bus thread: it drives the [`Switch`], with a task for each connection.
//!
//! A task reads or writes one frame at a time, so no connection keeps the thread from the others. The thread uses epoll,
//! which needs no locked memory, and is not pinned.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

use base::NodeId;
use cluster::trunk::{Action, Failure, Notice, Switch, Target, TrunkId};
use futures_lite::future;
use runtime::allocator;
use runtime::executor::{self, Stream};
use runtime::log::{notice, warning};
use runtime::ring::{Api, ClientRing, Wait};
use tls::channel::Channel;

use super::mail::{Delivery, Mail, Request};
use crate::cluster_node::bus::Dialing;
use crate::process::Process;

const READ_BYTES: usize = 32 * 1024;
const LONGEST_SLEEP: Duration = Duration::from_secs(3600);
/// While a core has more bytes of messages to take, no more are read, so that they wait at their senders.
const BEHIND_BYTES: usize = 4 << 20;
/// A core that takes none of them for this long is not waited for, ms. Its siblings have subscribers too.
const PATIENCE_MS: u64 = 500;
/// A core that has this many bytes in a queue gets no more.
const FULL_BYTES: usize = 64 << 20;

/// Tells on which cores a channel may have subscribers.
type Subscribers = Box<dyn Fn(&[u8]) -> Vec<u16> + Send>;

/// Starts the thread for the cores with these IDs.
///
/// # Errors
/// A message that says what is wrong.
pub fn start(
    process: Arc<Process>,
    mail: Arc<Mail>,
    ids: Vec<NodeId>,
    subscribers: Subscribers,
) -> Result<(), String> {
    let prepare = move || {
        executor::init(&executor::event_fd()?)?;
        executor::spawn_local(serve(process, mail, ids, subscribers));
        ClientRing::new(Api::Epoll)
    };
    executor::spawn_prepared("bus", prepare, run_tasks)
        .map_err(|e| format!("The thread of the cluster bus did not start: {e}"))
}

/// Runs until the process ends.
fn run_tasks(mut ring: ClientRing) {
    loop {
        // What one task has received, the next one passes on, and a third sends the answer.
        (0..3).for_each(|_| executor::run_ready(false));
        allocator::move_to_shared(allocator::held_bytes());
        let limit = executor::time_to_next().unwrap_or(LONGEST_SLEEP);
        let is_busy = executor::has_ready() || limit.is_zero();
        if let Err(e) = ring.enter(if is_busy { Wait::No } else { Wait::For { wanted: 1, window: 0, limit } })
        {
            warning!("Waiting for the cluster bus failed: {e}");
        }
        while ring.next_completion().is_some() {}
    }
}

/// Wakes one task of this thread.
#[derive(Default)]
struct Bell {
    has_rung: Cell<bool>,
    waker: Cell<Option<Waker>>,
}

impl Bell {
    fn ring(&self) {
        self.has_rung.set(true);
        self.waker.take().into_iter().for_each(Waker::wake);
    }

    async fn rung(&self) {
        poll_fn(|context| {
            self.waker.set(Some(context.waker().clone()));
            if self.has_rung.take() { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }
}

/// What the task of a connection waits for.
#[derive(Default)]
struct Bells {
    output: Bell,
    end: Bell,
}

/// What the tasks share.
struct Desk {
    process: Arc<Process>,
    mail: Arc<Mail>,
    subscribers: Subscribers,
    switch: RefCell<Switch>,
    /// The switch has been called, and may have actions.
    called: Bell,
    /// The cores that have more than [`BEHIND_BYTES`] to take, with how many that were, and when they last became fewer.
    behind: RefCell<BTreeMap<u16, (usize, u64)>>,
}

/// What only the main task has.
struct Driver {
    desk: Rc<Desk>,
    config_version: u64,
    dialing: Dialing,
    connections: BTreeMap<TrunkId, Rc<Bells>>,
    /// The cores to wake at the end of this round.
    addressed: BTreeSet<u16>,
    /// The cores whose loss of messages has been logged.
    flooded: BTreeSet<u16>,
}

async fn serve(process: Arc<Process>, mail: Arc<Mail>, ids: Vec<NodeId>, subscribers: Subscribers) {
    mail.requests.filled().await;
    let mut first = mail.requests.pop().into_iter();
    let Some(Request::Configure(config_version, setup)) = first.next() else {
        unreachable!("each core begins with its configuration");
    };
    let (settings, dialing) = *setup;
    let switch = RefCell::new(Switch::new(process.bus_id(), ids, settings));
    let (called, behind, connections, addressed, flooded) = Default::default();
    let desk = Rc::new(Desk { process, mail: mail.clone(), subscribers, switch, called, behind });
    let mut driver = Driver { desk: desk.clone(), config_version, dialing, connections, addressed, flooded };
    first.for_each(|request| driver.handle(request));
    loop {
        mail.requests
            .pop()
            .into_iter()
            .chain(mail.published.pop())
            .chain(mail.calls.pop())
            .for_each(|request| driver.handle(request));
        desk.switch.borrow_mut().tick(desk.now());
        driver.act();
        future::yield_now().await;
        let sleep = Duration::from_millis(desk.switch.borrow().next_deadline().saturating_sub(desk.now()));
        let has_mail =
            future::or(mail.requests.filled(), future::or(mail.published.filled(), mail.calls.filled()));
        executor::with_timeout(sleep.min(LONGEST_SLEEP), future::or(desk.called.rung(), has_mail)).await;
    }
}

impl Driver {
    fn handle(&mut self, request: Request) {
        let desk = self.desk.clone();
        let (switch, now) = (&mut *desk.switch.borrow_mut(), desk.now());
        match request {
            Request::Order(core, order) => switch.handle_order(core, order, now),
            Request::Configure(version, _) if version < self.config_version => {}
            Request::Configure(version, setup) => {
                let (settings, dialing) = *setup;
                (self.config_version, self.dialing) = (version, dialing);
                switch.configure(settings, now);
            }
            Request::Ask(number, node, body) => switch.ask(number, node, body, now),
            Request::Reply(caller, outcome) => switch.reply(caller, outcome),
            Request::Adopt(socket, session) => {
                let stream = Stream::new(socket);
                // If this fails, answers only leave later.
                let _ = stream.socket().set_tcp_nodelay(true);
                let (peer, local) = stream.ips();
                let id = switch.accepted(&peer, &local, now);
                self.spawn(id, future::ready(Some(Channel::new(stream, session.map(|session| *session)))));
            }
        }
    }

    fn spawn(&mut self, id: TrunkId, opening: impl Future<Output = Option<Channel>> + 'static) {
        let (desk, bells) = (self.desk.clone(), self.connections.entry(id).or_default().clone());
        executor::spawn_local(async move {
            let cancelled = async {
                bells.end.rung().await;
                None
            };
            let Some(stream) = future::or(cancelled, opening).await else { return };
            let both =
                future::or(desk.read(id, stream.duplicate()), desk.write(id, &bells, stream.duplicate()));
            future::or(bells.end.rung(), both).await;
            stream.shut();
            desk.call(|switch, now| switch.closed(id, now));
        });
    }

    fn act(&mut self) {
        let desk = self.desk.clone();
        let switch = &mut *desk.switch.borrow_mut();
        while let Some(action) = switch.poll_action() {
            match action {
                Action::Connect(id, target) => {
                    self.spawn(id, desk.clone().connect(id, target, self.dialing.clone()))
                }
                Action::Close(id) => {
                    self.connections.remove(&id).into_iter().for_each(|bells| bells.end.ring())
                }
                Action::Tell(cores, notice) => self.tell(&cores, &Arc::new(notice)),
                Action::Deliver(sender, message) => self.deliver(&Arc::new((sender, message))),
                Action::Serve(core, caller, _) if desk.mail.inbox(core).calls.bytes() >= FULL_BYTES => {
                    switch.reply(caller, Err(Failure::Overloaded))
                }
                Action::Serve(core, caller, body) => {
                    let (queue, size) = (&desk.mail.inbox(core).calls, size_of::<Action>() + body.len());
                    queue.push((caller, body), size);
                    queue.wake();
                }
                Action::Answer(number, outcome) => desk.mail.open_calls.answer(number, outcome),
                Action::Log(cluster::Level::Warning, text) => warning!("{text}"),
                Action::Log(_, text) => notice!("{text}"),
            }
        }
        switch.senders().iter().for_each(|id| self.connections[id].output.ring());
        // One task of a core waits for both of its queues.
        std::mem::take(&mut self.addressed).into_iter().for_each(|core| desk.mail.inbox(core).notices.wake());
    }

    fn tell(&mut self, cores: &[u16], notice: &Arc<Notice>) {
        let size = notice.dispensable_size();
        for core in cores {
            let queue = &self.desk.mail.inbox(*core).notices;
            if size.is_none() || queue.bytes() < FULL_BYTES {
                queue.push(notice.clone(), size.unwrap_or(0));
                self.addressed.extend(notice.is_urgent().then_some(core));
            }
        }
    }

    fn deliver(&mut self, delivery: &Arc<Delivery>) {
        let (mail, message) = (&self.desk.mail, &delivery.1);
        let listening = (self.desk.subscribers)(message.parts().0).into_iter();
        // The core of a shard passes the message on to the clients of the ingress on its siblings.
        let count = if message.shard_core().is_some() { 1 } else { usize::MAX };
        for core in listening.take(count).map(|core| message.shard_core().unwrap_or(core)) {
            let queue = &mail.inbox(core).messages;
            if queue.bytes() >= FULL_BYTES {
                if self.flooded.insert(core) {
                    warning!(
                        "Dropping Pub/Sub messages for the subscribers on core {core}, which does not respond."
                    );
                }
                continue;
            }
            queue.push(delivery.clone(), size_of::<Delivery>() + message.size());
            self.addressed.insert(core);
            if queue.bytes() > BEHIND_BYTES {
                self.desk.behind.borrow_mut().entry(core).or_insert_with(|| (0, self.desk.now())).0 =
                    queue.bytes();
            } else {
                self.flooded.remove(&core);
            }
        }
    }
}

impl Desk {
    fn now(&self) -> u64 {
        self.process.clock().now_ms()
    }

    fn call(&self, call: impl FnOnce(&mut Switch, u64)) {
        call(&mut self.switch.borrow_mut(), self.now());
        self.called.ring();
    }

    async fn connect(self: Rc<Desk>, id: TrunkId, target: Target, dialing: Dialing) -> Option<Channel> {
        let connected = dialing.connect(&target.ip, target.port).await;
        self.call(|switch, now| match &connected {
            Ok(stream) => switch.connected(id, &stream.socket().ips().1),
            Err(failure) => switch.failed(id, *failure, now),
        });
        connected.ok()
    }

    async fn read(&self, id: TrunkId, mut stream: Channel) {
        let mut buffer = vec![0; READ_BYTES];
        while let Ok(len @ 1..) = stream.read(&mut buffer).await {
            self.call(|switch, now| switch.handle_data(id, &buffer[..len], now));
            while self.switch.borrow().carries_messages(id) && self.awaits_core() {
                executor::sleep(Duration::from_millis(1)).await;
            }
        }
    }

    fn awaits_core(&self) -> bool {
        let mut behind = self.behind.borrow_mut();
        behind.retain(|core, (bytes, since)| {
            let left = self.mail.inbox(*core).messages.bytes();
            if left < *bytes {
                (*bytes, *since) = (left, self.now());
            }
            left > BEHIND_BYTES
        });
        behind.values().any(|(_, since)| self.now() < since + PATIENCE_MS)
    }

    async fn write(&self, id: TrunkId, bells: &Bells, mut stream: Channel) {
        loop {
            let output = self.switch.borrow_mut().take_output(id);
            match output {
                Some(bytes) if stream.write_all(&bytes).await.is_err() => return,
                Some(_) => future::yield_now().await,
                None => bells.output.rung().await,
            }
        }
    }
}
