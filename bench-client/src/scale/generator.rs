//! Runs the load generator as a process, here or on a second host, and reads its JSON.

use std::fs::{self, File};
use std::process::{Command, Stdio};

use super::servers::ACL_USER;
use super::{Load, Options, Servers, Step, Way, pause};
use crate::process::Child;
use crate::report::{Report, RunReport};

/// Writes all keys. This is a run of its own, so that its CPU time is in no row.
pub fn preload(options: &Options, step: &Step, servers: &mut Servers, load: &Load) -> Result<(), String> {
    if !load.has_preload {
        return Ok(());
    }
    let to = servers.ways[0];
    run(options, step, servers, to, load, &format!("--preload -n {}", step.connections)).map(drop)
}

/// Measures one row. Returns the name of the server too.
pub fn measure(
    options: &Options,
    step: &Step,
    servers: &mut Servers,
    to: (Way, u16),
    load: &Load,
    pipeline: usize,
) -> Result<(String, RunReport), String> {
    let rate = options.rate.map_or(String::new(), |rate| format!(" --rate {rate}"));
    let more = format!("-P {pipeline} -D {}{rate}", options.duration.as_secs_f64());
    let mut report = run(options, step, servers, to, load, &more)?;
    let run = report.runs.pop().filter(|run| !run.interrupted).ok_or("the generator was interrupted")?;
    Ok((report.server, run))
}

fn run(
    options: &Options,
    step: &Step,
    servers: &mut Servers,
    (way, port): (Way, u16),
    load: &Load,
    more: &str,
) -> Result<Report, String> {
    let bind = options.bind;
    let cpus: Vec<String> = step.generator_cpus.0.iter().map(usize::to_string).collect();
    let cluster = if matches!(way, Way::Ingress | Way::Standalone) { "no" } else { "yes" };
    let port = servers.tls_port.unwrap_or(port);
    let mut line = format!(
        "-q --json - --end-with-stdin --fail-if errors>0 -h {bind} -p {port} -a {} --cluster {cluster} \
         --threads {} --cpus {} -c {} {more}",
        servers.password,
        cpus.len(),
        cpus.join(","),
        step.connections,
    );
    line.extend(servers.tls_port.map(|_| " --tls --insecure"));
    line.extend(options.acl.as_ref().map(|_| format!(" --user {ACL_USER}")));
    let mut command = command(options, line.split(' ').chain(load.arguments.iter().map(String::as_str)))?;
    let json = servers.folder.join("generator.json");
    let failed = |e: std::io::Error| format!("{}: {e}", json.display());
    command.stdin(Stdio::piped()).stdout(File::create(&json).map_err(failed)?);
    let here = if options.via.is_none() { &step.generator_cpus.0[..] } else { &[] };
    let mut generator = Child::start(command, here, json.with_extension("log"))?;
    let ending = loop {
        pause()?;
        servers.check()?;
        if let Some(ending) = generator.ending() {
            break ending;
        }
    };
    // The JSON is one line. A remote shell may have printed others before it.
    let output = fs::read_to_string(&json).map_err(failed)?;
    let report: Report = serde_json::from_str(output.lines().last().unwrap_or("")).map_err(|_| ending)?;
    let Some(problem) = report.problems.first() else { return Ok(report) };
    let kinds: String =
        report.runs.iter().flat_map(|run| run.errors.keys()).map(|kind| format!(" ({kind})")).collect();
    let name = load.name.as_ref().map_or(String::new(), |name| format!(", {name}"));
    Err(format!("{} at {}, cores {}{name}: {problem}{kinds}", report.server, report.target, step.cores()))
}

fn command<'a>(options: &Options, words: impl Iterator<Item = &'a str>) -> Result<Command, String> {
    let Some(via) = &options.via else {
        let mut command =
            Command::new(std::env::current_exe().map_err(|e| format!("cannot find this program: {e}"))?);
        command.args(words);
        return Ok(command);
    };
    let mut via = via.split_whitespace();
    let mut command = Command::new(via.next().ok_or("--via needs a command, such as 'ssh 10.0.0.2'")?);
    // ssh gives its last argument to a shell.
    let quoted: String = words.map(|word| format!(" '{}'", word.replace('\'', r"'\''"))).collect();
    command.args(via).arg(format!("ringmaster-bench{quoted}"));
    Ok(command)
}
