//! The server in the simulator: some seeds, the stored scenarios, and that a seed repeats exactly.

use std::collections::BTreeSet;
use std::process::Command;
use std::sync::Mutex;
use std::thread;

const SIM: &str = env!("CARGO_BIN_EXE_sim");

/// The functions of the C library that the binary may import, because the kernel need not replace them. Any other one
/// would let a simulated server reach the real machine.
const NOT_SIMULATED: &[&str] = &[
    // They only compute.
    "acos asin atan atan2 cos cosh exp frexp hypot ldexp log log10 log2 modf pow sin sincos sinh tan tanh",
    "bcmp memchr memcmp memcpy memmove memset sprintf strcat strchr strcmp strcoll strcpy strcspn strlen strncat",
    "strncpy strpbrk strtod strtol strtoul strerror gai_strerror localeconv difftime gmtime gmtime_r sigaddset",
    "sigemptyset gnu_get_libc_version",
    // Memory, and the bookkeeping of real threads.
    "malloc calloc realloc free posix_memalign freeaddrinfo madvise mmap64 mprotect mremap munmap sysconf sysinfo",
    "getauxval gettid pthread_self pthread_detach pthread_getattr_np pthread_setspecific sigaction sigaltstack signal",
    "pthread_attr_* pthread_key_* pthread_mutex_* dl_iterate_phdr dlsym abort pause getenv environ",
    // Before `main`, the allocator reads the kernel's settings and Rust checks the standard streams.
    "open poll dup getuid geteuid getgid getegid",
    // The allocator calls them only for profiles and for copies of its own memory, which the server never asks for.
    "backtrace msync",
    // Lua's own library refers to them, but scripts cannot call them.
    "fclose feof ferror fopen fputc fputs fread freopen getc ungetc stdin stdout stderr mkstemp remove system",
    "localtime mktime strftime setlocale rand srand sleep",
    // Only direct I/O calls them, and the simulated server has `storage-io buffered`.
    "fstatfs ftruncate getrlimit64 log1p mlock pthread_kill pthread_mutexattr_* statfs64 timerfd_*",
    // The simulator starts its own processes with them.
    "fork waitpid waitid execvp posix_spawn* pidfd_* pipe2 socketpair recvmsg readv ioctl dup2 chroot",
    "setgid setgroups setpgid setsid setuid sched_getcpu sched_setscheduler",
];

/// The output of `command`, which must succeed.
fn output(command: &mut Command) -> String {
    let output = command.output().unwrap_or_else(|e| panic!("{command:?}: {e}"));
    let [printed, errors] =
        [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    assert!(output.status.success(), "{command:?} has failed:\n{printed}{errors}");
    printed
}

/// The digest that `command` prints last, after `server` and `words`.
fn digest(command: &mut Command, words: &str) -> String {
    let printed = output(command.arg("server").args(words.split(' ')));
    let digest = printed.lines().last().and_then(|line| line.strip_prefix("digest "));
    digest.unwrap_or_else(|| panic!("there is no digest in {printed}")).to_owned()
}

#[test]
fn the_first_seeds_pass() {
    digest(&mut Command::new(SIM), "--seeds 1 120");
}

#[test]
fn the_first_seeds_with_synchronous_replication_pass() {
    digest(&mut Command::new(SIM), "--seeds 2000000000 2000000059");
}

#[test]
fn the_first_seeds_with_a_group_pass() {
    digest(&mut Command::new(SIM), "--seeds 3000000000 3000000019");
    digest(&mut Command::new(SIM), "--seeds 4000000000 4000000004");
}

#[test]
fn scenarios_pass_and_reach_their_marks() {
    let folder = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/scenarios")).expect("it exists");
    let files: BTreeSet<_> = folder.map(|entry| entry.expect("it is readable").path()).collect();
    assert!(!files.is_empty());
    let files = Mutex::new(files);
    let next = || files.lock().expect("no thread panics with it").pop_first();
    let run = || {
        while let Some(file) = next() {
            print!("{}", output(Command::new(SIM).args(["server", "--scenario"]).arg(file)));
        }
    };
    thread::scope(|scope| runtime::cpus::allowed().iter().for_each(|_| drop(scope.spawn(run))));
}

#[test]
fn a_saved_seed_repeats_as_a_scenario() {
    let file = concat!(env!("CARGO_TARGET_TMPDIR"), "/saved-seed.toml");
    let of_seed = output(Command::new(SIM).args(["server", "--seed", "201", "--save", file]));
    let mut scenario = Command::new(SIM);
    scenario.args(["server", "--scenario", file]);
    assert!(!scenario.output().expect("it starts").status.success(), "it names no mark yet");
    let text = std::fs::read_to_string(file).expect("it was saved");
    std::fs::write(file, text.replace("marks = []", "marks = ['the cluster heals']"))
        .expect("it is writable");
    assert_eq!(output(&mut scenario).lines().last(), of_seed.lines().last());
}

#[test]
fn seeds_repeat_exactly() {
    let on_all_cpus = digest(&mut Command::new(SIM), "--seeds 201 240");
    let cpu = runtime::cpus::allowed()[0].to_string();
    let on_one =
        digest(Command::new("taskset").args(["-c", &cpu, SIM]).env("TZ", "Asia/Seoul"), "--seeds 201 240");
    assert_eq!(on_all_cpus, on_one);
    let [plain, traced, other] =
        ["--seed 201", "--seed 201 --trace", "--seed 202"].map(|words| digest(&mut Command::new(SIM), words));
    assert_eq!(plain, traced);
    assert_ne!(plain, other);
}

#[test]
fn the_server_cannot_bypass_the_simulated_kernel() {
    let imports = output(Command::new("nm").args(["--dynamic", "--undefined-only", SIM]));
    let names: Vec<&str> =
        imports.lines().filter_map(|line| line.split_whitespace().last()?.split('@').next()).collect();
    assert!(names.contains(&"memcpy"), "{imports}");
    let covers = |name: &str, listed: &str| {
        listed.strip_suffix('*').map_or(name == listed, |start| name.starts_with(start))
    };
    let is_listed =
        |name: &str| NOT_SIMULATED.iter().flat_map(|line| line.split(' ')).any(|listed| covers(name, listed));
    // Names with an underscore in front belong to the compiler's and the library's own machinery.
    let unknown: Vec<_> = names.iter().filter(|name| !name.starts_with('_') && !is_listed(name)).collect();
    assert!(
        unknown.is_empty(),
        "simulate these in kernel/src/c_library, or list them as harmless: {unknown:?}"
    );
}
