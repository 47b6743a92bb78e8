//! The scripts of the workload. Their texts differ in what they show of their keys, which decides how the ingress runs them.

use kernel::Process;

use super::refusals::HALFWAY;

/// Pushes a job, and then computes. Clients that are blocked on the queue must wait for its end.
pub const SLOW_PUSH: &str = "local length = redis.call('RPUSH', KEYS[1], ARGV[2]) \
                             local last = os.clock() + ARGV[1] / 1e6 while os.clock() < last do end return length";

const COMPUTE: &str = "local last = os.clock() + ARGV[1] / 1e6 while os.clock() < last do end";

/// Logs the number of the write before it leaves its hash tag, for [`has_interrupted`].
const ANNOUNCE: &str = "if ARGV[2]:match('{.*}') ~= ARGV[3]:match('{.*}') then \
                        redis.log(redis.LOG_WARNING, 'write ' .. table.concat(ARGV, ' ', 5):match('%d+:') .. ' next tag') end";

/// The ways to name the two keys, by how many of them are declared.
const KEYS: [[&str; 2]; 3] = [["ARGV[2]", "'' .. ARGV[3]"], ["KEYS[1]", "ARGV[3]"], ["KEYS[1]", "KEYS[2]"]];

/// A script that adds an element to two keys. Its arguments are the microseconds to compute, the keys in case they are not
/// declared, and the command without its key.
fn text(command: &str, [a, b]: [&str; 2], between: &str) -> String {
    format!(
        "redis.call({command}, {a}, unpack(ARGV, 5)) {between} \
         local reply = redis.pcall({command}, {b}, unpack(ARGV, 5)) \
         if type(reply) == 'table' then return {{err = '{HALFWAY}' .. reply.err}} end return ARGV[1]"
    )
}

/// Such a script with the name of its command. Only then does the text show which arguments are keys.
pub fn plain(name: &str, declared: usize, computes: bool) -> String {
    text(&format!("'{name}'"), KEYS[declared], if computes { COMPUTE } else { "" })
}

/// One that gets the name as an argument.
pub fn opaque(declared: usize) -> String {
    text("ARGV[4]", KEYS[declared], &format!("{COMPUTE} {}", if declared == 1 { ANNOUNCE } else { "" }))
}

/// One that builds the name of its second key. A core remembers the scripts that have left their tag, so it has a `version`.
pub fn building(name: &str, version: u64) -> String {
    let keys = ["KEYS[1]", "ARGV[3]:sub(1, -2) .. 'b'"];
    format!("{} -- {version}", text(&format!("'{name}'"), keys, &format!("{COMPUTE} {ANNOUNCE}")))
}

const COMMANDS: [&str; 5] = ["APPEND", "RPUSH", "XADD", "HINCRBY", "ZINCRBY"];

/// A script that adds an element to one key. Its text shows that it ends soon.
pub fn single(name: &str) -> String {
    format!("return redis.call('{name}', KEYS[1], unpack(ARGV))")
}

fn function(name: &str, body: String) -> String {
    format!("redis.register_function('{name}', function(KEYS, ARGV) {body} end)\n")
}

/// A library of such functions, `single_APPEND` and so on. In the version that `loops`, their texts do not show that.
pub fn single_library(loops: bool) -> String {
    let preamble = if loops { "while false do end" } else { "" };
    let names = COMMANDS.iter().chain(&["STRLEN"]);
    let functions =
        names.map(|name| function(&format!("single_{name}"), format!("{preamble} {}", single(name))));
    format!("#!lua name=single\n{}", String::from_iter(functions))
}

/// That library, one of opaque functions, `add0` to `add2`, and one of plain functions that are named after their commands.
pub fn libraries() -> [String; 3] {
    let opaque = [0, 1, 2].map(|keys| function(&format!("add{keys}"), opaque(keys)));
    let plain = COMMANDS.map(|name| function(name, plain(name, 2, true)));
    let [opaque, plain] = [opaque.concat(), plain.concat()];
    [format!("#!lua name=opaque\n{opaque}"), format!("#!lua name=plain\n{plain}"), single_library(false)]
}

/// Whether a process has logged that other requests ran in the middle of the script of a write.
pub fn has_interrupted(process: Process, write: usize) -> bool {
    let (log, announcement) = (process.log(), format!("write {write}: next tag"));
    let Some(at) = log.iter().position(|line| line.ends_with(&announcement)) else { return false };
    let mut of_core = log[at + 1..].iter().filter(|line| core_of(line) == core_of(&log[at]));
    let next = of_core.find(|line| line.ends_with("next tag") || line.contains("outside its hash tag"));
    next.is_some_and(|line| line.contains("other requests ran"))
}

fn core_of(line: &str) -> Option<&str> {
    line.split(['[', ']']).nth(1)
}
