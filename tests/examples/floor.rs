//! A server without data. It measures what the kernel takes for moving requests between threads.
//!
//! `floor --port PORT --cores N --dir DIR` runs N threads, each on its own ring, with an equal range of slots. A request
//! goes to the threads of its keys. These append it to their files if it writes, and the last of them wakes the thread
//! of the client, which answers `:1` to each command. `tests/bench/speedup.py` runs it beside the real servers.
//!
//! It does less than any real server must: no command runs, nothing is synced or replicated, a blocking pop asks only
//! for its first key, and a connection that keeps using one thread is served as if it had moved there.

use std::collections::HashMap;
use std::fs::File;
use std::io::Write;
use std::mem;
use std::net::{Ipv4Addr, TcpListener};
use std::os::fd::{AsRawFd, FromRawFd, IntoRawFd, OwnedFd, RawFd};
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicI32};
use std::sync::{Arc, Barrier, Mutex};
use std::time::Duration;

use base::{SLOT_COUNT, key_slot};
use commands::{Args, table};
use runtime::ring::{Api, ClientRing, Op, Token, Wait};

#[global_allocator]
static ALLOCATOR: runtime::allocator::Allocator = runtime::allocator::Allocator;

static REPLIES: [[u8; 4]; 1 << 14] = [*b":1\r\n"; _];

/// After so many requests in a row for one thread, a connection counts as being there.
const STREAK: usize = 8;

/// The commands of one read from a connection.
struct Request {
    home: usize,
    socket: RawFd,
    commands: usize,
}

enum Message {
    Connection(OwnedFd),
    /// With the number of bytes to log.
    Part(Arc<Request>, usize),
    Done(Request),
}

#[derive(Default)]
#[repr(align(128))]
struct Inbox {
    messages: Mutex<Vec<Message>>,
    is_asleep: AtomicBool,
    ring: AtomicI32,
}

impl Inbox {
    fn send(&self, message: Message, ring: &mut ClientRing) {
        self.messages.lock().unwrap().push(message);
        if self.is_asleep.swap(false, SeqCst) {
            ring.wake(self.ring.load(SeqCst));
        }
    }
}

#[derive(Default)]
struct Connection {
    input: Vec<u8>,
    last_owner: usize,
    streak: usize,
}

impl Connection {
    /// Takes the complete commands, and sends their parts on their way.
    fn dispatch(&mut self, mut request: Request, inboxes: &[Inbox], ring: &mut ClientRing) {
        let limits = resp::Limits { bulk_max: 1 << 20, authenticated: true };
        let (mut parts, mut words, mut used) = (Vec::new(), Vec::new(), 0);
        while let Some(len) = resp::parse_complete(&self.input[used..], &limits, |word| words.push(word)) {
            if let Some(command) = table::find(words[0]) {
                let (args, before) = (Args::new(&words), parts.len());
                let logged = if command.has(table::WRITE) || command.is_script() { len } else { 0 };
                let owner = |at: usize| key_slot(args[at]).index() * inboxes.len() / SLOT_COUNT;
                _ = command.each_key(&args, &mut |at| parts.push((owner(at), logged)));
                if command.may_block(&args) {
                    parts.truncate(before + 1);
                }
            }
            (used, request.commands) = (used + len, request.commands + 1);
            words.clear();
        }
        self.input.drain(..used);
        let (owner, logged) = parts.first().copied().unwrap_or((request.home, 0));
        let is_same = parts.iter().all(|part| part.0 == self.last_owner);
        (self.last_owner, self.streak) = (owner, if is_same { self.streak + 1 } else { 0 });
        if parts.is_empty() || self.streak > STREAK {
            parts = vec![(request.home, logged)];
        }
        for (request, (owner, logged)) in std::iter::repeat_n(Arc::new(request), parts.len()).zip(parts) {
            inboxes[owner].send(Message::Part(request, logged), ring);
        }
    }
}

fn serve(home: usize, inboxes: &[Inbox], mut ring: ClientRing, mut log: File) {
    let (own, mut connections, mut messages) = (&inboxes[home], HashMap::<_, Connection>::new(), Vec::new());
    loop {
        while let Some(completion) = ring.next_completion() {
            let socket = completion.token.index as RawFd;
            if completion.token.op == Op::Recv && completion.result > 0 {
                let connection = connections.entry(socket).or_default();
                connection.input.extend(ring.bytes(&completion));
                connection.dispatch(Request { home, socket, commands: 0 }, inboxes, &mut ring);
                if !completion.more {
                    ring.recv(completion.token, socket);
                }
            } else if completion.token.op == Op::Recv {
                connections.remove(&socket);
                // SAFETY: this thread owns the descriptor, and its receive has ended.
                drop(unsafe { OwnedFd::from_raw_fd(socket) });
            }
            ring.release(&completion);
        }
        while ring.next_sent().is_some() {}
        loop {
            let mut waiting = own.messages.lock().unwrap();
            if waiting.is_empty() {
                break own.is_asleep.store(true, SeqCst);
            }
            mem::swap(&mut *waiting, &mut messages);
            drop(waiting);
            let bytes = REPLIES.as_flattened();
            let logged = messages.iter().map(|one| if let Message::Part(_, len) = one { *len } else { 0 });
            log.write_all(&bytes[..bytes.len().min(logged.sum())]).unwrap();
            messages.drain(..).for_each(|message| handle(message, inboxes, &mut ring));
        }
        ring.enter(Wait::For { wanted: 1, window: 0, limit: Duration::from_secs(3600) }).unwrap();
        own.is_asleep.store(false, SeqCst);
    }
}

fn handle(message: Message, inboxes: &[Inbox], ring: &mut ClientRing) {
    match message {
        Message::Connection(socket) => {
            ring.recv(Token::of(Op::Recv, socket.as_raw_fd() as u32), socket.into_raw_fd())
        }
        Message::Part(request, _) => {
            if let Some(request) = Arc::into_inner(request) {
                inboxes[request.home].send(Message::Done(request), ring);
            }
        }
        // SAFETY: the bytes are static.
        Message::Done(Request { socket, commands, .. }) => unsafe {
            ring.send(Token::of(Op::Send, 0), socket, REPLIES[..commands].as_flattened(), true)
        },
    }
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let option = |name: &str| {
        std::env::args().skip_while(|word| word != name).nth(1).ok_or(format!("{name} is missing"))
    };
    let (cores, dir): (usize, _) = (option("--cores")?.parse()?, option("--dir")?);
    let inboxes: &[Inbox] = Vec::from_iter((0..cores).map(|_| Inbox::default())).leak();
    let ready = Arc::new(Barrier::new(cores + 1));
    let mut ring = ClientRing::new(Api::IoUring)?;
    for (home, inbox) in inboxes.iter().enumerate() {
        let (log, ready) = (File::create(format!("{dir}/floor-{home}"))?, ready.clone());
        std::thread::spawn(move || {
            let ring = ClientRing::new(Api::IoUring).unwrap();
            inbox.ring.store(ring.fd(), SeqCst);
            ready.wait();
            serve(home, inboxes, ring, log);
        });
    }
    ready.wait();
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, option("--port")?.parse()?))?;
    for inbox in inboxes.iter().cycle() {
        let (socket, _) = listener.accept()?;
        socket.set_nodelay(true)?;
        inbox.send(Message::Connection(socket.into()), &mut ring);
        ring.enter(Wait::No)?;
    }
    Ok(())
}
