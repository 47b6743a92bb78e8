//! Several generators that work as one: `--others N --listen ADDRESS` on one machine, and the same load with `--join
//! ADDRESS` on the others.
//!
//! Threads are numbered across all machines, and the number of a thread determines its requests and connections (see
//! [`crate::engine::schedule`]). So together the machines send exactly what one generator with as many threads would
//! send. The listening generator starts each run and receives the counters of every thread once a second. They are
//! processed like its own, so there is one common result. It also writes the keys.
//!
//! A generator only does what its own command line says, and no passwords are transmitted: each generator gets the
//! whole command line from its user. The messages are lines of JSON ([`wire`]).

mod wire;

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use crate::console;
use crate::engine::{self, Load, Run};
use crate::process::INTERRUPTED;
use crate::stats::Tick;
use crate::topology::Topology;
use crate::workload::Workload;
use wire::WireTick;

/// How long a generator tries to connect to the one that it joins.
const JOIN_LIMIT: Duration = Duration::from_secs(30);
/// Timeout for the first message of a joining generator.
const HELLO_LIMIT: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(50);
/// Maximum length of a message line.
const LINE_MAX: u64 = 64 << 20;

/// The messages between generators.
#[derive(Debug, Serialize, Deserialize)]
enum Message {
    /// First message of a joining generator: its number of threads and its settings.
    Hello { threads: usize, facts: Vec<(String, String)> },
    /// All generators are present. The threads of the receiver are numbered from `first` on.
    Welcome { first: usize, threads: usize },
    /// Start a run.
    Start(Order),
    /// Stop sending new requests.
    Stop,
    /// The counters of one thread for one second.
    Tick(Box<WireTick>),
    /// The run has ended, or failed for this reason.
    Done(Option<String>),
}

/// The parameters of one run.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Order {
    /// The turn of the workload.
    pub turn: usize,
    rate: Option<f64>,
    requests: Option<u64>,
    duration: Option<Duration>,
    ranges: Vec<(u16, u16, u16)>,
}

impl Order {
    /// Creates the order for other generators to do the same as `run`.
    pub fn new(turn: usize, run: &Run) -> Order {
        let Load { rate, requests, duration, .. } = run.load;
        Order { turn, rate, requests, duration, ranges: run.ranges.clone() }
    }
}

/// The settings that must be equal on all generators: option and value.
pub type SharedSettings = Vec<(String, String)>;

fn send(mut stream: &TcpStream, message: &Message) -> io::Result<()> {
    let mut line = serde_json::to_vec(message)?;
    line.push(b'\n');
    stream.write_all(&line)
}

fn receive(stream: &mut impl BufRead) -> io::Result<Message> {
    let mut line = Vec::new();
    Read::take(stream, LINE_MAX).read_until(b'\n', &mut line)?;
    if line.is_empty() {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(serde_json::from_slice(&line)?)
}

/// The generators that have joined this one.
#[derive(Debug, Default)]
pub struct PeerGenerators {
    peers: Vec<Peer>,
}

#[derive(Debug)]
struct Peer {
    stream: Arc<TcpStream>,
    address: SocketAddr,
    threads: Range<usize>,
}

impl PeerGenerators {
    /// Listens on `listen` until `count` generators with the same `facts` have joined. `threads` is the number of this
    /// generator's own threads.
    pub fn gather(
        listen: &str,
        count: usize,
        threads: usize,
        facts: &SharedSettings,
    ) -> Result<PeerGenerators, String> {
        let failed = |e: io::Error| format!("cannot listen on {listen}: {e}");
        let listener = TcpListener::bind(listen).map_err(failed)?;
        listener.set_nonblocking(true).map_err(failed)?;
        console::note(&format!(
            "waiting for {count} generators with --join at {}\n",
            listener.local_addr().map_err(failed)?
        ));
        let (mut peers, mut next) = (Vec::<Peer>::new(), threads);
        while peers.len() < count {
            if INTERRUPTED.load(Ordering::Relaxed) {
                return Err("interrupted before all generators had joined".into());
            }
            let Ok((stream, address)) = listener.accept() else {
                thread::sleep(PAUSE);
                continue;
            };
            match greet(&stream) {
                // Not a generator, or one that gave up. Continue to wait.
                Err(e) => console::note(&format!("{address} is not a generator: {e}\n")),
                Ok((threads, theirs)) => {
                    if let Some((name, _)) = facts.iter().find(|fact| !theirs.contains(fact)) {
                        return Err(format!("the generator at {address} has a different {name}"));
                    }
                    peers.push(Peer { stream: Arc::new(stream), address, threads: next..next + threads });
                    next += threads;
                }
            }
        }
        for peer in &peers {
            let welcome = Message::Welcome { first: peer.threads.start, threads: next };
            send(&peer.stream, &welcome).map_err(|e| format!("{}: {e}", peer.address))?;
        }
        Ok(PeerGenerators { peers })
    }

    /// Number of threads on all other generators.
    pub fn threads(&self) -> usize {
        self.peers.iter().map(|peer| peer.threads.len()).sum()
    }

    /// Starts `run` on the other generators. Their counters are sent to `ticks`. The returned threads end with the run.
    pub fn start(
        &self,
        run: &Arc<Run>,
        order: &Order,
        ticks: &Sender<Tick>,
    ) -> Vec<JoinHandle<io::Result<()>>> {
        let listen = |peer: &Peer| {
            let (run, ticks, order) = (run.clone(), ticks.clone(), order.clone());
            let (stream, address, threads) = (peer.stream.clone(), peer.address, peer.threads.clone());
            thread::spawn(move || {
                let ended = listen_to(&stream, &threads, &run, order, &ticks);
                let with_name = |e| io::Error::other(format!("the generator at {address}: {e}"));
                ended.inspect_err(|_| run.stop()).map_err(with_name)
            })
        };
        self.peers.iter().map(listen).collect()
    }

    /// Tells the other generators to stop sending new requests.
    pub fn stop(&self) {
        // A generator that is gone has stopped anyway.
        self.peers.iter().for_each(|peer| drop(send(&peer.stream, &Message::Stop)));
    }
}

fn greet(stream: &TcpStream) -> io::Result<(usize, SharedSettings)> {
    stream.set_nonblocking(false)?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(HELLO_LIMIT))?;
    let hello = receive(&mut BufReader::new(stream))?;
    stream.set_read_timeout(None)?;
    match hello {
        Message::Hello { threads, facts } if (1..=1024).contains(&threads) => Ok((threads, facts)),
        _ => Err(io::ErrorKind::InvalidData.into()),
    }
}

fn listen_to(
    stream: &TcpStream,
    threads: &Range<usize>,
    run: &Run,
    order: Order,
    ticks: &Sender<Tick>,
) -> io::Result<()> {
    send(stream, &Message::Start(order))?;
    let mut lines = BufReader::new(stream);
    loop {
        match receive(&mut lines)? {
            Message::Tick(tick) => {
                let tick = tick.unpack(run, threads).ok_or(io::ErrorKind::InvalidData)?;
                // The receiver is gone only if the run has failed here.
                let _ = ticks.send(tick);
            }
            Message::Done(None) => return Ok(()),
            Message::Done(Some(why)) => return Err(io::Error::other(why)),
            _ => return Err(io::ErrorKind::InvalidData.into()),
        }
    }
}

/// Works for the generator at `address` until that closes the connection. `load` is this generator's own part.
pub fn join(
    address: &str,
    load: &Load,
    turns: &[Workload],
    topology: &Arc<Topology>,
    facts: SharedSettings,
) -> Result<(), String> {
    let failed = |e: io::Error| format!("generator at {address}: {e}");
    let stream = connect(address).map_err(failed)?;
    send(&stream, &Message::Hello { threads: load.own.len(), facts }).map_err(failed)?;
    let mut lines = BufReader::new(stream.try_clone().map_err(failed)?);
    let Message::Welcome { first, threads } =
        receive(&mut lines).map_err(|_| format!("{address} did not accept this generator"))?
    else {
        return Err(failed(io::ErrorKind::InvalidData.into()));
    };
    console::note(&format!("joined the generator at {address}, which shows the result\n"));
    let load = Load { threads, own: first..first + load.own.len(), ..load.clone() };
    let (messages, inbox) = channel();
    thread::spawn(move || {
        while let Ok(message) = receive(&mut lines) {
            if messages.send(message).is_err() {
                break;
            }
        }
    });
    // The work ends when the connection is closed.
    while let Ok(message) = inbox.recv() {
        let Message::Start(order) = message else { continue };
        let workload = turns.get(order.turn).ok_or("the other generator has more commands than this one")?;
        let Order { rate, requests, duration, ranges, .. } = order;
        let load = Load { rate, requests, duration, ..load.clone() };
        let run = Arc::new(Run::new(load, workload.clone(), topology.clone()).with_ranges(ranges));
        let (ticks, counted) = channel();
        let threads = engine::start(&run, &ticks).map_err(failed)?;
        drop(ticks);
        loop {
            match counted.recv_timeout(PAUSE) {
                Ok(tick) => {
                    send(&stream, &Message::Tick(Box::new(WireTick::pack(&run, &tick)))).map_err(failed)?
                }
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => break,
            }
            let told = inbox.try_recv();
            let is_alone = matches!(told, Err(std::sync::mpsc::TryRecvError::Disconnected));
            if is_alone || matches!(told, Ok(Message::Stop)) || INTERRUPTED.load(Ordering::Relaxed) {
                run.stop();
            }
        }
        let ended =
            threads.into_iter().map(|thread| thread.join().map_err(|_| "a load thread failed".to_string()));
        let why = ended
            .filter_map(|ended| ended.map_or_else(Some, |ended| ended.err().map(|e| e.to_string())))
            .next();
        send(&stream, &Message::Done(why)).map_err(failed)?;
    }
    Ok(())
}

/// Connects with retries, because the other generator may be started a little later.
fn connect(address: &str) -> io::Result<TcpStream> {
    let begin = Instant::now();
    loop {
        match TcpStream::connect(address) {
            Err(_) if begin.elapsed() < JOIN_LIMIT && !INTERRUPTED.load(Ordering::Relaxed) => {
                thread::sleep(PAUSE)
            }
            connected => return connected.and_then(|stream| stream.set_nodelay(true).map(|()| stream)),
        }
    }
}
