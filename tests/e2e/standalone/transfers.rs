//! Transfers between accounts on all cores, while readers check the sum on every node, whatever its role.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use base::Random;
use kit::{Value, wait_until};
use redis::{Connection, RedisResult};

use super::sentinel::{Group, Node};

/// With two, three or four cores, each core has some of them.
const ACCOUNTS: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "h"];
const BALANCE: i64 = 1000;
const WRITERS: u64 = 2;
/// Number of transfers that a writer sends at once.
const BATCH: usize = 8;
/// The pause between two requests of a thread, which leaves CPU time to the applications.
const PACE: Duration = Duration::from_millis(2);
/// Number of requests that show that a thread is at work.
const ENOUGH: u64 = 50;

const TRANSFER: &str = "redis.call('decrby', KEYS[1], ARGV[1]) redis.call('incr', KEYS[3]) redis.call('incrby', KEYS[2], ARGV[1])";

/// The errors that a client of Redis gets during a failover.
const EXPECTED: [&str; 3] = ["READONLY", "LOADING", "EXECABORT"];

pub fn open_accounts(master: &Node) {
    for account in ACCOUNTS {
        assert_eq!(master.client().line(&format!("SET {account} {BALANCE}")), Value::ok());
    }
}

/// The number of transfers that a node has.
pub fn count(node: &Node) -> Option<i64> {
    node.ask("GET transfers").parse().ok()
}

/// A number of transfers that this many replicas have confirmed.
pub fn confirmed(master: &Node, replicas: i64) -> i64 {
    let mut client = master.client();
    let Value::Integer(count) = client.line("INCR transfers") else { panic!("a number") };
    assert_eq!(client.line(&format!("WAIT {replicas} 0")), Value::Integer(replicas));
    count
}

fn connect(port: u16) -> RedisResult<Connection> {
    let connection = redis::Client::open(("127.0.0.1", port))?.get_connection()?;
    connection.set_read_timeout(Some(Duration::from_secs(30)))?;
    Ok(connection)
}

/// Transfers with transactions and scripts on the master that Sentinel names. `step` says whether to go on.
fn write(sentinel: u16, random: &mut Random, step: &dyn Fn() -> bool) -> RedisResult<()> {
    let (_, port): (String, u16) =
        redis::cmd("SENTINEL").arg(&["GET-MASTER-ADDR-BY-NAME", "main"]).query(&mut connect(sentinel)?)?;
    let mut master = connect(port)?;
    loop {
        let mut batch = redis::pipe();
        for _ in 0..BATCH {
            let [from, to] = [(); 2].map(|()| ACCOUNTS[random.below(ACCOUNTS.len() as u64) as usize]);
            let amount = 1 + random.below(100);
            match random.below(2) {
                0 => batch.cmd("EVAL").arg(TRANSFER).arg(3).arg(&[from, to, "transfers"]).arg(amount),
                _ => batch.cmd("MULTI").decr(from, amount).incr("transfers", 1).incr(to, amount).cmd("EXEC"),
            };
        }
        batch.exec(&mut master)?;
        if !step() {
            return Ok(());
        }
    }
}

/// Checks the sum again and again. A process has no accounts before its first sync, and all of them ever after.
/// `filled` is the ID of the last process that had them.
fn read(port: u16, filled: &mut String, step: &dyn Fn() -> bool) -> RedisResult<()> {
    let mut node = connect(port)?;
    let info: redis::InfoDict = redis::cmd("INFO").arg("server").query(&mut node)?;
    let process: String = info.get("process_id").expect("a field of INFO");
    loop {
        let balances: Vec<Option<i64>> = redis::cmd("MGET").arg(&ACCOUNTS).query(&mut node)?;
        if *filled == process || balances.iter().any(Option::is_some) {
            let sum: Option<i64> = balances.iter().copied().sum();
            assert_eq!(sum, Some(BALANCE * ACCOUNTS.len() as i64), "on port {port}: {balances:?}");
            filled.clone_from(&process);
        }
        if !step() {
            return Ok(());
        }
    }
}

/// Whether a client of Redis could get this error during a failover.
fn is_expected(error: redis::RedisError) -> bool {
    if error.is_io_error() {
        return !error.is_timeout();
    }
    // Of a pipeline, the first error is the cause of the others.
    let errors = error.into_server_errors();
    errors.is_some_and(|errors| EXPECTED.contains(&errors[0].1.code()))
}

/// A thread, and the number of its requests that have succeeded.
struct Worker {
    thread: JoinHandle<()>,
    steps: Arc<AtomicU64>,
}

impl Worker {
    /// Runs `work` again after each error that a failover explains.
    fn start(
        is_over: &Arc<AtomicBool>,
        mut work: impl FnMut(&dyn Fn() -> bool) -> RedisResult<()> + Send + 'static,
    ) -> Worker {
        let (is_over, steps) = (Arc::clone(is_over), Arc::new(AtomicU64::new(0)));
        let counted = Arc::clone(&steps);
        let thread = thread::spawn(move || {
            let step = || {
                counted.fetch_add(1, Relaxed);
                thread::sleep(PACE);
                !is_over.load(Relaxed)
            };
            while !is_over.load(Relaxed) {
                if let Err(error) = work(&step) {
                    let text = error.to_string();
                    assert!(is_expected(error), "{text}");
                    thread::sleep(PACE);
                }
            }
        });
        Worker { thread, steps }
    }

    fn wait_for_more(&self, what: &str) {
        let before = self.steps.load(Relaxed);
        wait_until(what, || {
            assert!(!self.thread.is_finished(), "a thread has failed");
            self.steps.load(Relaxed) > before + ENOUGH
        });
    }
}

/// The writers, and a reader for each node. They end when this value is dropped.
pub struct Transfers {
    writers: Vec<Worker>,
    readers: Vec<Worker>,
    is_over: Arc<AtomicBool>,
}

impl Transfers {
    pub fn start(group: &Group) -> Transfers {
        let is_over = Arc::new(AtomicBool::new(false));
        let writers = (0..WRITERS).zip(group.sentinel_ports()).map(|(seed, sentinel)| {
            let mut random = Random::new(seed);
            Worker::start(&is_over, move |step| write(sentinel, &mut random, step))
        });
        let readers = group.nodes.iter().map(|node| {
            let (port, mut filled) = (node.port, String::new());
            Worker::start(&is_over, move |step| read(port, &mut filled, step))
        });
        Transfers { writers: writers.collect(), readers: readers.collect(), is_over }
    }

    /// Waits until more transfers have reached every running node, and have been read there.
    pub fn wait_for_more(&self, group: &Group) {
        self.writers.iter().for_each(|writer| writer.wait_for_more("the transfers go on"));
        let made = count(group.master());
        for (node, reader) in group.nodes.iter().zip(&self.readers).filter(|(node, _)| node.is_running) {
            wait_until("the transfers reach the node", || count(node) > made);
            reader.wait_for_more("the sum is read");
        }
    }
}

impl Drop for Transfers {
    fn drop(&mut self) {
        self.is_over.store(true, Relaxed);
        let workers = self.writers.drain(..).chain(self.readers.drain(..));
        let failed = workers.filter_map(|worker| worker.thread.join().err()).count();
        assert!(failed == 0 || thread::panicking(), "a thread has failed");
    }
}
