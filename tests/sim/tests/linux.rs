//! Tests of the simulated kernel. Its files, sockets and rings must behave as those of the real one, and its faults
//! must have their effects.

use std::fs::{self, File};
use std::io::{self, Read, Seek, Write};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::os::fd::{AsRawFd, FromRawFd};
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use kernel::{Exit, Host, Kind, Link, Options, Outcome, Process, Signal, Stream, timeout};
use runtime::ring::{Api, ClientRing, Op, Token, Wait};

#[global_allocator]
static ALLOCATOR: kernel::Allocator<std::alloc::System> = kernel::Allocator(std::alloc::System);

/// The last lines that a machine observes follow this one, if it has io_uring.
const IO_URING: &str = "io_uring";
const SEEDS: u64 = 20;
const SECOND: Duration = Duration::from_secs(1);

/// Adds each expression with its result to a list.
macro_rules! record {
    ($lines:ident: $($call:expr;)*) => {
        $($lines.push(format!("{} = {:?}", stringify!($call), $call.map_err(|e: io::Error| e.kind())));)*
    };
}

fn files(folder: &Path, lines: &mut Vec<String>) -> io::Result<()> {
    let [a, b, sub, inner] = ["a", "b", "sub", "sub/c"].map(|name| folder.join(name));
    let mut open = File::options().read(true).append(true).create_new(true).open(&a)?;
    let mut text = String::new();
    record! { lines:
        open.write_all(b"hello"); File::create_new(&a).map(drop); fs::read(&b); fs::write(&inner, "");
        fs::create_dir(&sub); fs::create_dir(&sub); fs::hard_link(&a, &b); fs::hard_link(&a, &b); fs::rename(&a, &b);
        fs::read_to_string(&a); fs::copy(&a, &inner); fs::remove_dir(&sub); fs::remove_file(&sub); fs::rename(&a, &sub);
        fs::rename(&sub, &a); fs::read(&sub); fs::read(a.join("x")); File::open(&a)?.write(b"x"); fs::write(&b, "bye");
        open.set_len(2); open.write_all(b"!"); fs::remove_file(&a); fs::remove_file(&b); open.sync_all(); open.rewind();
        open.read_to_string(&mut text).map(|_| &text); fs::read_dir(folder).map(Iterator::count);
        open.metadata()?.modified().map(|time| time.elapsed().is_ok_and(|age| age < 600 * SECOND));
        fs::metadata(&inner).map(|file| (file.len(), file.is_dir())); fs::remove_dir_all(&sub); fs::exists(&sub);
        std::os::unix::fs::symlink(&a, &b); fs::read(&b); fs::write(&a, "far"); fs::read(&b); fs::read_link(&a);
        fs::read_link(&b).map(|to| (to == a, a.is_symlink(), b.is_symlink())); fs::remove_file(&b); fs::remove_file(&a);
    }
    Ok(())
}

fn connected(listener: &TcpListener) -> io::Result<(TcpStream, TcpStream)> {
    Ok((TcpStream::connect(listener.local_addr()?)?, listener.accept()?.0))
}

fn sockets(lines: &mut Vec<String>) -> io::Result<()> {
    let listener = &TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let ((mut one, mut other), mut bytes) = (connected(listener)?, [0; 2]);
    record! { lines:
        TcpStream::connect((Ipv4Addr::LOCALHOST, 1)).map(drop); one.write_all(b"ab"); one.shutdown(Shutdown::Write);
        one.write(b"c"); other.peek(&mut bytes[..1]); other.read_exact(&mut bytes).map(|()| bytes); other.peek(&mut bytes);
        other.read(&mut bytes); other.write_all(b"de");
        one.read_exact(&mut bytes).map(|()| bytes);
    }
    // A close with unread data resets the connection. The first byte arrives in one segment with others.
    let (mut one, mut other) = connected(listener)?;
    one.write_all(&[0; 1000])?;
    other.read_exact(&mut bytes[..1])?;
    drop(other);
    record! { lines: one.read(&mut bytes); one.read(&mut bytes); one.write(b"c"); }
    Ok(())
}

/// Waits for a completion of `op`. Returns its result and its bytes.
fn completion(ring: &mut ClientRing, op: Op) -> io::Result<(i32, Vec<u8>)> {
    loop {
        while let Some(completion) = ring.next_completion() {
            let bytes = ring.bytes(&completion).to_vec();
            ring.release(&completion);
            if completion.token.op == op {
                return Ok((completion.result, bytes));
            }
        }
        ring.enter(Wait::For { wanted: 1, window: 0, limit: SECOND })?;
    }
}

fn rings(api: Api, lines: &mut Vec<String>) -> io::Result<()> {
    let (ring, token) = (&mut ClientRing::new(api)?, |op| Token::of(op, 0));
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    ring.accept(token(Op::Accept), listener.as_raw_fd());
    let mut client = TcpStream::connect(listener.local_addr()?)?;
    // SAFETY: the completion has a new descriptor, which nothing else owns.
    let accepted = unsafe { TcpStream::from_raw_fd(completion(ring, Op::Accept)?.0) };
    let socket = accepted.as_raw_fd();
    ring.recv(token(Op::Recv), socket);
    client.write_all(b"a")?;
    record! { lines: completion(ring, Op::Recv); }
    ring.cancel_recv(token(Op::Recv), socket);
    record! { lines: completion(ring, Op::Recv); }
    // More than any socket buffer takes.
    let reply = vec![0; 64 << 20];
    // SAFETY: a send with `at_once` ends before its completion is returned.
    unsafe { ring.send(token(Op::Send), socket, &reply, true) };
    record! { lines: completion(ring, Op::Send).map(|(sent, _)| (1..reply.len() as i32).contains(&sent)); }
    ring.recv(token(Op::Recv), socket);
    client.shutdown(Shutdown::Write)?;
    record! { lines: completion(ring, Op::Recv); }
    ring.sync(token(Op::Sync), socket);
    record! { lines: completion(ring, Op::Sync); }
    // SAFETY: takes numbers only.
    unsafe { libc::shutdown(listener.as_raw_fd(), libc::SHUT_RDWR) };
    record! { lines: completion(ring, Op::Accept); }
    Ok(())
}

/// What a series of calls returns, in an empty folder.
fn observe(folder: &Path) -> io::Result<Vec<String>> {
    let mut lines = Vec::new();
    files(folder, &mut lines)?;
    sockets(&mut lines)?;
    rings(Api::Epoll, &mut lines)?;
    if runtime::ring::try_io_uring(1).is_ok() {
        lines.push(IO_URING.to_owned());
        rings(Api::IoUring, &mut lines)?;
    }
    Ok(lines)
}

/// Answers each byte with the wall clock in seconds, less the time since the start.
fn serve_clock() -> io::Result<()> {
    let (start, listener) = (Instant::now(), TcpListener::bind((Ipv4Addr::UNSPECIFIED, 80))?);
    let mut client = listener.accept()?.0;
    while client.read(&mut [0])? > 0 {
        let started = SystemTime::UNIX_EPOCH.elapsed().expect("it is after 1970") - start.elapsed();
        client.write_all(&[(started.as_secs_f64().round() as u64 % 100) as u8])?;
    }
    Ok(())
}

fn program(_seed: u64, args: Vec<String>) {
    match args[0].as_str() {
        "observe" => observe(Path::new("/data")).unwrap().iter().for_each(|line| println!("{line}")),
        "serve" => serve_clock().unwrap(),
        "abort" => std::process::abort(),
        word => panic!("it says {word}"),
    }
}

/// Runs `test` with a machine on which the program was started with `word`.
fn run<F: Future<Output = ()> + 'static>(
    seed: u64,
    word: &str,
    test: impl FnOnce(Host, Process) -> F,
) -> Outcome {
    kernel::run(Options { seed, schedule: 0, trace: false, program }, || {
        let host = Host::new("server", Ipv4Addr::new(10, 0, 0, 1));
        test(host, host.start(vec![word.to_owned()]))
    })
}

fn calls_return_what_they_do_on_linux() {
    let folder = std::env::temp_dir().join(format!("ringmaster-linux-{}", std::process::id()));
    fs::create_dir(&folder).unwrap();
    let real = observe(&folder).unwrap();
    fs::remove_dir(&folder).unwrap();
    if !real.iter().any(|line| line == IO_URING) {
        println!("NOT RUN: the comparison of io_uring, which this machine does not allow");
    }
    let mut compared = Vec::new();
    for seed in 0..SEEDS {
        let outcome = run(seed, "observe", async |_, process: Process| {
            assert_eq!(process.ended().await, Exit::Code(0))
        });
        assert_eq!(outcome.failure, None, "seed {seed}");
        let printed: Vec<_> = outcome.entries.iter().filter(|entry| entry.kind == Kind::Log).collect();
        // `stringify!` wraps long expressions.
        let real: Vec<_> = real.iter().flat_map(|line| line.lines()).collect();
        real.iter().zip(&printed).for_each(|(real, entry)| assert_eq!(format!("server: {real}"), entry.text));
        compared.push(printed.len().min(real.len()));
        let rest = printed.get(real.len()).map(|entry| &entry.text[..]).or(real.get(printed.len()).copied());
        assert!(rest.is_none_or(|line| line.ends_with(IO_URING)), "seed {seed} lacks {rest:?}");
    }
    assert!(compared.contains(&real.iter().flat_map(|line| line.lines()).count()));
}

/// The next answer of the clock server; `None` if there is none within a second.
async fn answer(stream: &Stream) -> Option<Result<Vec<u8>, io::ErrorKind>> {
    timeout(SECOND, stream.read()).await.map(|read| read.map_err(|e| e.kind()))
}

async fn meet_faults(server: Host, process: Process) {
    kernel::sleep(SECOND).await;
    let client = Host::new("client", Ipv4Addr::new(10, 0, 0, 2));
    let stream = client.connect((server.ip(), 80).into()).await.unwrap();
    let ask = async || {
        stream.write(b"?").unwrap();
        answer(&stream).await
    };
    assert_eq!(ask().await, Some(Ok(vec![0])));
    server.step_clock(7000);
    assert_eq!(ask().await, Some(Ok(vec![7])));
    server.set_link(client, Link::Cut);
    assert_eq!(ask().await, None);
    server.set_link(client, Link::Up);
    assert_eq!(answer(&stream).await, Some(Ok(vec![7])));
    process.signal(Signal::Stop);
    assert_eq!(ask().await, None);
    process.signal(Signal::Cont);
    assert_eq!(answer(&stream).await, Some(Ok(vec![7])));
    server.power_cut();
    assert_eq!((process.exit(), ask().await), (Some(Exit::Killed), None));
    server.start(vec!["serve".to_owned()]);
    assert_eq!(answer(&stream).await, Some(Err(io::ErrorKind::ConnectionReset)));
}

fn faults_have_their_effects() {
    (0..SEEDS).for_each(|seed| assert_eq!(run(seed, "serve", meet_faults).failure, None, "seed {seed}"));
}

fn a_crash_or_a_hang_fails_the_run() {
    for (word, why) in [("hello", "it says hello"), ("abort", "signal 6"), ("serve", "still waits")] {
        let failure = run(0, word, |_, process| async move { _ = process.ended().await }).failure;
        assert!(failure.as_ref().is_some_and(|failure| failure.why.contains(why)), "{word}: {failure:?}");
    }
}

fn main() {
    calls_return_what_they_do_on_linux();
    faults_have_their_effects();
    a_crash_or_a_hang_fails_the_run();
    println!("test result: ok. 3 passed");
}
