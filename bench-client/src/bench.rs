//! Runs a benchmark: discovers the server, writes the keys, runs the load as often as requested, and reports.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::console;
use crate::distributed::{self, Order, PeerGenerators, SharedSettings};
use crate::draft;
use crate::engine::{Load, Run};
use crate::machine::{Machine, rfc3339};
use crate::options::Options;
use crate::output::{files, table};
use crate::process::{Ending, INTERRUPTED, end_with_stdin, raise_file_limit, watch_interrupts};
use crate::report::{FORM, LoadFacts, Report, RunReport, Try, run_report};
use crate::session::{self, Observation, Outcome};
use crate::slo::{self, Slo};
use crate::stats::Second;
use crate::target::Target;
use crate::topology::Topology;
use crate::traffic;
use crate::verdict::{self, Limit};
use crate::verify;
use crate::workload::file::{self, Overrides};
use crate::workload::template::Template;
use crate::workload::{Fill, Workload};
use client::Login;
use client::{Tls, TlsOptions};

/// Default duration of a run without a time or number of requests, and of a try of `--find-slo`.
const DURATION_DEFAULT: Duration = Duration::from_secs(10);
const TRY_DURATION: Duration = Duration::from_secs(5);
/// Pipeline depth for writing keys before a run.
const PRELOAD_PIPELINE: usize = 32;
/// The first rate that `--find-slo` tries, as a share of the throughput of a closed loop.
const SLO_START: f64 = 0.7;
/// Minimum number of keys per thread in verify mode. With fewer keys, writes to the same key would have to wait for
/// each other.
const VERIFY_KEYS_MIN: u64 = 20_000;

/// One run of the workload (all commands, or a single one), with its number.
type Turn<'a> = (usize, &'a Workload);

/// State shared by all runs of one invocation.
struct Bench<'a> {
    options: &'a Options,
    target: Target,
    topology: Arc<Topology>,
    load: Load,
    others: PeerGenerators,
    /// Commands that have already written every key.
    written: Vec<Template>,
    /// Number of replies in the last run.
    answered: u64,
    /// The timelines of all runs, for the interval log.
    seconds: Vec<(String, Vec<Second>)>,
}

/// Runs what `options` request. The error is one line for the user.
pub fn run(options: &Options) -> Result<Ending, String> {
    let start = SystemTime::now();
    if options.end_with_stdin {
        end_with_stdin();
    }
    files::check(options)?;
    options.fail_if.iter().try_for_each(Limit::check_alone)?;
    let mut workload = read_workload(options)?;
    if options.pipeline > 1 && !workload.can_pipeline() {
        return Err(
            "a workload with `then` or __cursor__ needs each reply first, so --pipeline must be 1".into()
        );
    }
    if options.verify {
        check_verify(options, &workload)?;
        let prefix = format!("verify:{}:", unix_seconds(start));
        workload = workload.verifying(options.threads as u64, options.reads, &prefix)?;
    }
    let login = login(options)?;
    let target = Target::discover(&options.host, options.port, login, options.cluster)?;
    watch_interrupts();
    if let Some(path) = &options.record {
        return traffic::record(options, &target, path).map(|()| Ending::Good);
    }
    if let Some(path) = &options.draft {
        return files::put(path, draft::draft(&target)?.as_bytes()).map(|()| Ending::Good);
    }
    match &options.replay {
        Some(path) => workload = traffic::replay(options, &target, path)?,
        None => target.describe_commands(&mut workload)?,
    }
    target.load_script(&mut workload)?;
    let mut load = load(options, &target, &workload)?;
    let topology = Topology::start(target.map.clone(), target.login.clone());
    let turns = workload.runs();
    if let Some(address) = &options.join {
        return distributed::join(address, &load, &turns, &topology, facts(options, &workload))
            .map(|()| Ending::Good);
    }
    let others = match (options.others, &options.listen) {
        (Some(count), Some(at)) => {
            PeerGenerators::gather(at, count, options.threads, &facts(options, &workload))?
        }
        _ => PeerGenerators::default(),
    };
    load.threads += others.threads();
    let mut report = empty_report(start, &target, &workload, &load);
    let (written, seconds) = (Vec::new(), Vec::new());
    let mut bench = Bench { options, target, topology, load, others, written, answered: 0, seconds };
    if options.preload {
        bench.preload(&workload)?;
    }
    for turn in (0..options.repeat).flat_map(|_| turns.iter().enumerate()) {
        bench.fill(turn.1)?;
        if is_interrupted() {
            break;
        }
        match &options.find_slo {
            Some(slo) => bench.find_slo(slo, turn, &mut report)?,
            None => {
                let run = bench.measure(bench.load.clone(), turn)?;
                report.runs.push(run);
            }
        }
    }
    report.interrupted = is_interrupted();
    report.problems.extend(verdict::judge(&report, &options.fail_if));
    files::show(options, &table::render(&report));
    files::write(options, &report, start, &bench.seconds)?;
    Ok(match () {
        () if !report.problems.is_empty() => Ending::Failed,
        () if report.interrupted => Ending::Interrupted,
        () => Ending::Good,
    })
}

fn is_interrupted() -> bool {
    INTERRUPTED.load(Ordering::Relaxed)
}

impl Bench<'_> {
    /// Runs one turn of the workload on all generators.
    fn run(&self, load: Load, (turn, workload): Turn<'_>) -> Result<(Arc<Run>, Outcome), String> {
        let run = Arc::new(Run::new(load, workload.clone(), self.topology.clone()));
        let order = Order::new(turn, &run);
        let outcome = session::run(&run, self.follow(), Some((&self.others, &order)))?;
        Ok((run, outcome))
    }

    fn follow(&self) -> Observation {
        Observation { encode: self.options.hdr.is_some(), live: !self.options.quiet }
    }

    /// Runs one turn and reports it. In verify mode this includes reading the keys back.
    fn measure(&mut self, load: Load, turn: Turn<'_>) -> Result<RunReport, String> {
        let (run, mut outcome) = self.run(load, turn)?;
        let mut report = run_report(&run, &outcome);
        if self.options.verify {
            report.verify = Some(verify::read_back(&self.target, &run.workload, &outcome.ledgers));
        }
        self.answered = report.counts.answered;
        self.seconds.push((report.label.clone(), std::mem::take(&mut outcome.timeline)));
        Ok(report)
    }

    fn preload(&mut self, workload: &Workload) -> Result<(), String> {
        if workload.preload.is_empty() && self.options.workload.is_some() {
            // A default command could write strings where the workload needs lists.
            return Err(format!("workload '{}' has no preload", workload.name));
        }
        let plain = || Template::parse("SET __key__ __data__").map(|template| vec![template]);
        let templates = if workload.preload.is_empty() { plain()? } else { workload.preload.clone() };
        templates.into_iter().try_for_each(|template| self.write(workload, template, None))
    }

    /// Writes the data that the commands of `turn` read or remove.
    fn fill(&mut self, turn: &Workload) -> Result<(), String> {
        // As many as the command will consume. Its speed is estimated from the previous command.
        let as_often = self.options.requests.unwrap_or(self.answered.saturating_mul(3) / 2);
        let fills: Vec<Fill> = turn.commands.iter().filter_map(|command| command.fill.clone()).collect();
        for Fill { template, count } in fills {
            match template.has_key() {
                true if self.written.contains(&template) => {}
                true => self.write(turn, template, None)?,
                false => self.write(turn, template, Some(count.unwrap_or(as_often).max(1)))?,
            }
        }
        Ok(())
    }

    /// Runs `template` `count` times, or once for every key. It is not measured, and other generators do not take part.
    fn write(&mut self, workload: &Workload, template: Template, count: Option<u64>) -> Result<(), String> {
        if is_interrupted() {
            return Ok(());
        }
        let number = count.unwrap_or(workload.keys.count());
        let load = Load {
            threads: self.options.threads,
            requests: Some(number),
            duration: None,
            warmup: 0,
            rate: None,
            pipeline: PRELOAD_PIPELINE,
            ..self.load.clone()
        };
        if !self.options.quiet {
            let what = if count.is_some() { "elements" } else { "keys" };
            console::note(&format!("writing {} {what} ({})\n", crate::text::count(number), template.name()));
        }
        let run = Arc::new(Run::new(load, workload.writing(template.clone()), self.topology.clone()));
        let outcome = session::run(&run, self.follow(), None)?;
        if count.is_none() {
            self.written.push(template);
        }
        let failed = outcome.total().failed() + outcome.total().dropped;
        let why = outcome.errors.keys().next().map_or(String::new(), |kind| format!(" ({kind})"));
        if failed > 0 {
            Err(format!("the preload failed for {failed} of {number} keys{why}"))
        } else {
            Ok(())
        }
    }

    fn find_slo(&mut self, slo: &Slo, turn: Turn<'_>, report: &mut Report) -> Result<(), String> {
        let duration = Some(self.options.duration.unwrap_or(TRY_DURATION));
        let duration = duration.map(|duration| duration + Duration::from_secs(self.load.warmup as u64));
        let closed = Load { rate: None, duration, ..self.load.clone() };
        let reached = self.run(closed.clone(), turn)?.1.throughput();
        if reached == 0.0 && !is_interrupted() {
            return Err("the server sent no replies".into());
        }
        let options = self.options;
        let tell = |result: &Try| files::show(options, &slo::line(slo, result));
        let attempt = |rate: f64| self.measure(Load { rate: Some(rate), ..closed.clone() }, turn);
        let (tries, best) = slo.search(SLO_START * reached, attempt, tell)?;
        report.tries.extend(tries);
        match best {
            Some(best) => {
                report.load.rate = Some(best.throughput);
                report.runs.push(best);
            }
            None if is_interrupted() => {}
            None => report
                .problems
                .push(format!("no rate keeps p{} at or below {} ms", slo.percentile, slo.limit_ms)),
        }
        Ok(())
    }
}

fn login(options: &Options) -> Result<Login, String> {
    let papers = TlsOptions {
        authorities: options.cacert.as_deref(),
        certificate: options.cert.as_deref(),
        key: options.key.as_deref(),
        name: options.sni.as_deref(),
        insecure: options.insecure,
    };
    Ok(Login {
        user: options.user.clone(),
        password: options.password.clone(),
        resp: options.resp,
        tls: if options.tls { Some(Tls::read(papers)?) } else { None },
    })
}

fn read_workload(options: &Options) -> Result<Workload, String> {
    let flags = Overrides {
        keys: options.keys,
        prefix: options.key_prefix.clone(),
        key_size: options.key_size.clone(),
        tags: options.tags,
        distribution: options.distribution.clone(),
        size: options.size.clone(),
        expiry: options.expiry.clone(),
        replica_share: options.replica_share,
    };
    match &options.workload {
        Some(name) => file::load(name, &flags),
        None if options.command.is_empty() => file::from_commands(&["GET __key__".into()], &flags),
        None => file::from_commands(&options.command, &flags),
    }
}

fn check_verify(options: &Options, workload: &Workload) -> Result<(), String> {
    let needed =
        (VERIFY_KEYS_MIN + 4 * (options.connections * options.pipeline) as u64) * options.threads as u64;
    if workload.keys.count() < needed {
        return Err(format!("--verify needs at least {needed} --keys for this load"));
    }
    if workload.values.fixed().is_some_and(|size| size > 1024 * 1024) {
        return Err("--verify writes values of at most 1mb".into());
    }
    Ok(())
}

fn load(options: &Options, target: &Target, workload: &Workload) -> Result<Load, String> {
    let no_limit = options.requests.is_none() && options.duration.is_none() && workload.recording.is_none();
    let nodes = target.map.masters().len();
    let connections = match &workload.recording {
        Some(recording) => recording.clients * nodes,
        None => options.connections.max(nodes * options.threads),
    };
    let subscribers = usize::from(workload.subscribers.count);
    raise_file_limit(connections + subscribers + target.map.nodes.len() * options.threads)?;
    Ok(Load {
        threads: options.threads,
        own: 0..options.threads,
        connections,
        pipeline: options.pipeline,
        requests: options.requests,
        duration: if no_limit { Some(DURATION_DEFAULT) } else { options.duration }
            .map(|duration| duration + Duration::from_secs(options.warmup as u64)),
        warmup: options.warmup,
        rate: options.rate.or_else(|| workload.recording.as_ref()?.rate()),
        arrivals: options.arrivals,
        timeout: options.timeout,
        seed: options.seed,
        login: target.login.clone(),
        wait_replicas: options.wait,
        wait_limit: options.wait_limit,
        cpus: options.cpus.clone(),
    })
}

/// The settings that must be equal on all generators.
fn facts(options: &Options, workload: &Workload) -> SharedSettings {
    let Workload { commands, keys, values, expiry, sha, subscribers, .. } = workload;
    let fact = |name: &str, value: String| (name.to_string(), value);
    vec![
        fact("version", env!("CARGO_PKG_VERSION").into()),
        fact("workload", format!("{commands:?} {keys:?} {values:?} {expiry:?} {sha} {subscribers:?}")),
        fact("--connections", options.connections.to_string()),
        fact("--pipeline", options.pipeline.to_string()),
        fact("--arrivals", format!("{:?}", options.arrivals)),
        fact("--warmup", options.warmup.to_string()),
        fact("--timeout", format!("{:?}", options.timeout)),
        fact("--seed", options.seed.to_string()),
    ]
}

fn empty_report(start: SystemTime, target: &Target, workload: &Workload, load: &Load) -> Report {
    Report {
        form: FORM,
        date: rfc3339(unix_seconds(start)),
        command_line: command_line(std::env::args().skip(1)),
        machine: Machine::read(),
        server: target.server.clone(),
        target: target.address.to_string(),
        load: LoadFacts::from(load),
        workload: (workload.name.clone(), workload.about.clone()),
        runs: Vec::new(),
        tries: Vec::new(),
        problems: Vec::new(),
        interrupted: false,
    }
}

/// Seconds since 1970.
pub fn unix_seconds(time: SystemTime) -> u64 {
    time.duration_since(UNIX_EPOCH).map_or(0, |d| d.as_secs())
}

/// The arguments on one line, without the password.
pub fn command_line(arguments: impl Iterator<Item = String>) -> String {
    let words = Vec::from_iter(arguments);
    let options = <Options as clap::Args>::augment_args(clap::Command::default());
    let passwords = client::find_passwords(&options, &words);
    let shown = words.into_iter().zip(passwords).map(|(word, password)| match password {
        Some(start) => format!("{}***", &word[..start]),
        None if word.contains(' ') => format!("'{word}'"),
        None => word,
    });
    Vec::from_iter(shown).join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_are_not_kept() {
        let line = |words: &[&str]| command_line(words.iter().map(|w| w.to_string()));
        assert_eq!(line(&["-p", "1", "-a", "secret", "--command", "GET x"]), "-p 1 -a *** --command 'GET x'");
        assert_eq!(line(&["--password=secret", "-qasecret", "-tcache"]), "--password=*** -qa*** -tcache");
    }
}
