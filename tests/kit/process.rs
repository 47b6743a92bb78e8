//! Server processes: Ringmaster, Redis and Valkey.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::sync::atomic::{AtomicU16, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use socket2::{Domain, Socket, Type};

use crate::answers;
use crate::skip::{say_not_run, skip};

/// Timeout for starting a server and for waiting for a condition.
const LIMIT: Duration = Duration::from_secs(30);
/// Timeout for a server to end after SIGTERM.
const END_LIMIT: Duration = Duration::from_secs(10);
/// Time between two checks of a condition. A test that spins takes the CPU from the servers it waits for.
const POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Length of the part of a server's log that a failed test prints, in characters.
const LOG_SHOWN: usize = 2000;

/// A running server. It is killed when this value is dropped.
pub struct Process {
    child: Child,
    binary: PathBuf,
    args: Vec<String>,
    /// Its first client port.
    pub port: u16,
    /// Its data folder.
    pub folder: PathBuf,
}

/// Waits until `condition` is true. Fails with the description `what` after 30 seconds.
pub fn wait_until(what: &str, mut condition: impl FnMut() -> bool) {
    let start = Instant::now();
    while !condition() {
        assert!(start.elapsed() < LIMIT, "waited in vain: {what}");
        // Asking costs the servers more than most tests do, so a long wait asks less often.
        std::thread::sleep((start.elapsed() / 16).clamp(POLL_INTERVAL, 16 * POLL_INTERVAL));
    }
}

/// Finds `count` consecutive ports that are free, together with their bus ports. Returns the first.
pub fn free_ports(count: u16) -> u16 {
    // Tests run in parallel, also in several processes, so each process starts at a different port.
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let start = (std::process::id() % 800) as u16 * 10;
    loop {
        // The bus ports stay below those that the kernel gives to clients, which could take one during a restart.
        let first = 12_000 + NEXT.fetch_add(count, Ordering::Relaxed).wrapping_add(start) % 9_900;
        if (first..first + count).all(|port| is_free(port) && is_free(port + 10_000)) {
            return first;
        }
    }
}

/// The probe does not listen: a child that another test is starting has a copy of it for a moment, which would keep the port.
fn is_free(port: u16) -> bool {
    let probe = Socket::new(Domain::IPV4, Type::STREAM, None).expect("a socket");
    probe
        .set_reuse_address(true)
        .and_then(|()| probe.bind(&SocketAddr::from(([127, 0, 0, 1], port)).into()))
        .is_ok()
}

/// The path of one of the project's binaries. It must be newer than its sources.
pub fn binary(name: &str) -> PathBuf {
    let test = std::env::current_exe().expect("a running test has a path");
    // How deep Cargo puts a test below the programs is not specified.
    let found = test.ancestors().map(|folder| folder.join(name)).find(|path| path.is_file());
    let binary = found.unwrap_or_else(|| panic!("{name} is missing: run tests/run, or cargo build"));
    // Once per run, so that a file may be edited while the tests run.
    static CHECKED: Mutex<BTreeMap<PathBuf, Option<PathBuf>>> = Mutex::new(BTreeMap::new());
    let mut checked = CHECKED.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(source) = checked.entry(binary.clone()).or_insert_with(|| changed_source(&binary)) {
        panic!("{name} is older than {}: use tests/run one, or cargo build first", source.display());
    }
    binary
}

/// A source file that has changed since `binary` was built. `cargo test` does not rebuild the programs of other
/// packages, so a test could pass on old code. Cargo lists the sources of a program beside it, as a rule for `make`.
fn changed_source(binary: &Path) -> Option<PathBuf> {
    let modified = |path: &Path| fs::metadata(path).and_then(|file| file.modified()).ok();
    let (built, rule) = (modified(binary)?, fs::read_to_string(binary.with_extension("d")).ok()?);
    let sources = rule.split_once(": ")?.1.replace("\\ ", "\0");
    let mut sources = sources.split_whitespace().map(|path| PathBuf::from(path.replace('\0', " ")));
    sources.find(|source| modified(source).is_none_or(|changed| changed > built))
}

/// Starts `ringmaster` on a free port. `args` may contain `{port}` and `{dir}`.
pub fn ringmaster(cores: u16, args: &[&str]) -> Process {
    let cores_text = cores.to_string();
    let mut all = vec!["--port", "{port}", "--dir", "{dir}", "--cores", &cores_text];
    all.extend(args);
    start(&binary("ringmaster"), cores + 1, &all, None)
}

/// Starts `ringmaster` from a shell that runs `script` in the server's folder first. `shell` is the shell's command.
pub fn ringmaster_under(shell: &[&str], script: &str, cores: u16, args: &[&str]) -> Process {
    let script = format!("set -e\n{script}\nexec \"$0\" \"$@\"");
    let (binary, cores_text) = (binary("ringmaster").display().to_string(), cores.to_string());
    let own = ["-c", &script, &binary, "--port", "{port}", "--dir", "{dir}", "--cores", &cores_text];
    start(Path::new(shell[0]), cores + 1, &[&shell[1..], &own, args].concat(), None)
}

/// Starts `ringmaster` on a free port with a configuration file that contains `lines`.
pub fn ringmaster_with_file(cores: u16, lines: &str) -> Process {
    let cores_text = cores.to_string();
    let all = ["{dir}/redis.conf", "--port", "{port}", "--dir", "{dir}", "--cores", &cores_text];
    start(&binary("ringmaster"), cores + 1, &all, Some(lines))
}

/// Starts a Valkey or Redis node that owns all slots. `variable` is the environment variable with the path of the
/// binary: `VALKEY_SERVER` or `REDIS_SERVER`.
pub fn peer(variable: &str) -> Process {
    let process = empty_peer(variable);
    let mut client = crate::Client::connect(process.port);
    client.line("CLUSTER ADDSLOTSRANGE 0 16383");
    wait_until("the peer's cluster is up", || {
        client.line("CLUSTER INFO").text().contains("cluster_state:ok")
    });
    process
}

/// Starts a Valkey or Redis cluster node without slots. `variable` is `VALKEY_SERVER` or `REDIS_SERVER`.
pub fn empty_peer(variable: &str) -> Process {
    empty_peer_with(variable, &[])
}

/// Like [`empty_peer`], with additional arguments.
pub fn empty_peer_with(variable: &str, further: &[&str]) -> Process {
    let binary = peer_binary(variable);
    let args = [
        "--port",
        "{port}",
        "--dir",
        "{dir}",
        "--cluster-enabled",
        "yes",
        "--save",
        "",
        "--appendonly",
        "no",
    ];
    let more = ["--enable-debug-command", "yes", "--cluster-require-full-coverage", "no"];
    start(&binary, 1, &[&args[..], &more, further].concat(), None)
}

/// Starts Valkey or Redis without cluster mode. `args` may contain `{port}` and `{dir}`.
pub fn standalone_peer(variable: &str, args: &[&str]) -> Process {
    let binary = peer_binary(variable);
    let all = ["--port", "{port}", "--dir", "{dir}", "--save", "", "--enable-debug-command", "yes"];
    start(&binary, 1, &[&all[..], args].concat(), None)
}

/// Starts a program of others with a configuration file that contains `lines`: a standalone server, a Sentinel or
/// HAProxy. `lines` and `args` may contain `{port}` and `{dir}`. The file is `{dir}/redis.conf`.
pub fn peer_with_file(variable: &str, args: &[&str], lines: &str) -> Process {
    start(&peer_binary(variable), 1, args, Some(lines))
}

/// The program that `variable` names. `tests/run` leaves it empty if this machine has none, and the test is skipped then.
pub fn peer_binary(variable: &str) -> PathBuf {
    match std::env::var_os(variable) {
        None => panic!("{variable} is not set: use tests/run install, then tests/run one"),
        Some(path) if path.is_empty() => skip(&format!("without {variable}"), "it is not installed"),
        Some(path) => path.into(),
    }
}

fn start(binary: &Path, ports: u16, args: &[&str], file: Option<&str>) -> Process {
    let port = free_ports(ports);
    let folder = std::env::temp_dir().join(format!("ringmaster-test-{}-{port}", std::process::id()));
    fs::create_dir_all(&folder).expect("the temporary folder can be written");
    let fill =
        |arg: &&str| arg.replace("{port}", &port.to_string()).replace("{dir}", &folder.display().to_string());
    let args: Vec<String> = args.iter().map(fill).collect();
    if let Some(lines) = file {
        fs::write(folder.join("redis.conf"), fill(&lines)).expect("the folder was just made");
    }
    let child = spawn(binary, &args, &folder);
    let mut process = Process { child, binary: binary.to_owned(), args, port, folder };
    process.wait_until_up().unwrap_or_else(|why| panic!("{why}"));
    process
}

fn spawn(binary: &Path, args: &[String], folder: &Path) -> Child {
    let log = fs::File::create(folder.join("log")).expect("the folder was just made");
    Command::new(binary)
        .args(args)
        .current_dir(folder)
        .stdin(Stdio::null())
        .stdout(log.try_clone().expect("a file"))
        .stderr(log)
        .spawn()
        .unwrap_or_else(|e| panic!("{} does not start: {e}", binary.display()))
}

/// Whether this process may use io_uring. If not, says that the calling test, or a part of it, has not run.
pub fn has_io_uring() -> bool {
    // SAFETY: without parameters the call creates nothing. Where it is allowed, it fails with EFAULT.
    unsafe { libc::syscall(libc::SYS_io_uring_setup, 1, 0) };
    let error = std::io::Error::last_os_error();
    let is_allowed = error.raw_os_error() == Some(libc::EFAULT);
    if !is_allowed {
        say_not_run("on io_uring", &error.to_string());
    }
    is_allowed
}

/// Whether `REDIS8_SERVER` is Redis 8.8. If not, says that the calling test has not run.
pub fn has_redis_8_8() -> bool {
    let version = run(&peer_binary("REDIS8_SERVER").display().to_string(), &["--version"]).stdout;
    let version = String::from_utf8_lossy(&version);
    if !version.contains("v=8.8.") {
        say_not_run("with Redis 8.8", version.trim());
    }
    version.contains("v=8.8.")
}

/// A program that comes with the server in `variable`, such as `valkey-cli`.
pub fn peer_tool(variable: &str, name: &str) -> String {
    peer_binary(variable).with_file_name(name).display().to_string()
}

impl Process {
    /// Waits until it replies. If it ends instead, returns its log.
    fn wait_until_up(&mut self) -> Result<(), String> {
        let start = Instant::now();
        while !answers(self.port) {
            if self.child.try_wait().expect("a child of ours").is_some() {
                return Err(format!("the server ended at start: {}", self.log()));
            }
            assert!(start.elapsed() < LIMIT, "the server does not answer: {}", self.log());
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    /// Restarts a server that has ended, with the same folder and port and additional arguments.
    ///
    /// # Errors
    /// Its log, if it ended at startup.
    pub fn restart(&mut self, more: &[&str]) -> Result<(), String> {
        assert!(self.child.try_wait().expect("a child of ours").is_some(), "it still runs");
        let args: Vec<String> =
            self.args.iter().cloned().chain(more.iter().map(|arg| (*arg).to_owned())).collect();
        self.child = spawn(&self.binary, &args, &self.folder);
        self.wait_until_up()
    }

    /// Its log since the last start.
    pub fn log(&self) -> String {
        fs::read_to_string(self.folder.join("log")).unwrap_or_default()
    }

    /// The folder of its append-only file, if it has one core.
    pub fn aof_folder(&self) -> PathBuf {
        self.folder.join("appendonlydir")
    }

    /// Its process ID.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Freezes the process with SIGSTOP, like a machine that hangs. Returns when all its threads stand still.
    pub fn freeze(&self) {
        let (pid, mut status) = (self.child.id() as i32, 0);
        // SAFETY: sends a signal to a child that has not been waited for, so its process ID is still valid. `status`
        // outlives the call.
        unsafe {
            assert_eq!(libc::kill(pid, libc::SIGSTOP), 0);
            assert_eq!(libc::waitpid(pid, &mut status, libc::WUNTRACED), pid);
        }
    }

    /// Lets a frozen process go on.
    pub fn thaw(&self) {
        // SAFETY: sends a signal to a child that has not been waited for, so its process ID is still valid.
        unsafe { libc::kill(self.child.id() as i32, libc::SIGCONT) };
    }

    /// Sends SIGTERM.
    pub fn terminate(&self) {
        // SAFETY: sends a signal to a child that has not been waited for, so its process ID is still valid.
        unsafe { libc::kill(self.child.id() as i32, libc::SIGTERM) };
    }

    /// Kills the process, like a crash.
    pub fn kill(&mut self) {
        self.child.kill().expect("a child of ours");
        self.child.wait().expect("a child of ours");
    }

    /// Sends SIGTERM and waits for the end. Returns whether the exit code was 0.
    pub fn end(&mut self) -> bool {
        self.terminate();
        self.wait_for_end()
    }

    /// Waits for the end. Returns whether the exit code was 0.
    pub fn wait_for_end(&mut self) -> bool {
        let start = Instant::now();
        loop {
            match self.child.try_wait().expect("a child of ours") {
                Some(status) => return status.success(),
                None if start.elapsed() > END_LIMIT => return false,
                None => std::thread::sleep(POLL_INTERVAL),
            }
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let log = self.log();
            let from = log.char_indices().rev().nth(LOG_SHOWN).map_or(0, |(at, _)| at);
            eprintln!("the log of the server on port {} ends:\n{}", self.port, &log[from..]);
        }
        let _ = self.child.kill();
        let _ = self.child.wait();
        let _ = fs::remove_dir_all(&self.folder);
    }
}

/// Copies the files in `from` to the folder `to`, which is created if necessary.
pub fn copy_folder(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("the folder can be created");
    for entry in fs::read_dir(from).expect("the folder exists").flatten() {
        fs::copy(entry.path(), to.join(entry.file_name())).expect("the file can be copied");
    }
}

/// Runs a program and returns its output. Panics if it cannot be started.
pub fn run(program: &str, args: &[&str]) -> Output {
    Command::new(program).args(args).output().unwrap_or_else(|e| panic!("{program} does not run: {e}"))
}

/// A figure of the process `pid` such as `VmRSS`, in bytes.
pub fn memory_of(pid: u32, field: &str) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).expect("the process runs");
    let kilobytes =
        status.split(field).nth(1).and_then(|rest| rest.split_whitespace().nth(1)?.parse::<u64>().ok());
    kilobytes.expect("Linux has this field") * 1024
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use super::*;

    #[test]
    fn a_binary_is_stale_when_a_source_is_newer_or_gone() {
        let folder = std::env::temp_dir().join(format!("ringmaster-kit-{}", std::process::id()));
        fs::create_dir_all(&folder).unwrap();
        let (binary, source) = (folder.join("program"), folder.join("a source.rs"));
        let touch = |path: &Path, seconds| {
            let time = SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
            fs::File::create(path).unwrap().set_modified(time).unwrap();
        };
        let rule = format!("program: {}\n", source.display().to_string().replace(' ', "\\ "));
        fs::write(folder.join("program.d"), rule).unwrap();
        touch(&binary, 2);
        assert_eq!(changed_source(&binary), Some(source.clone()));
        touch(&source, 1);
        assert_eq!(changed_source(&binary), None);
        touch(&source, 3);
        assert_eq!(changed_source(&binary), Some(source));
        fs::remove_dir_all(folder).unwrap();
    }
}
