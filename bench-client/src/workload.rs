//! The requests of a run: weighted commands, with distributions for keys and values.
//!
//! A workload comes from a TOML file (`workloads/*.toml` are built in), from options, or from a file with options that
//! override it. A request is created in two steps, because in a cluster its key determines its connection:
//! [`Workload::draw`] chooses command, key and slot, and [`Workload::encode`] writes the request to that connection.

pub mod file;
pub mod keys;
pub mod sizes;
pub mod template;

use std::sync::Arc;

use serde::Deserialize;

use crate::random::Random;
use crate::recording::{Recorded, Recording};
use crate::text::count;
use keys::Keys;
use sizes::Sizes;
use template::Template;

/// Number of bytes in the pool for values, in addition to the largest value.
const POOL_SLACK: usize = 4096;
/// Expiry of the keys in verify mode, in seconds: a day, which is longer than any run.
const VERIFY_EXPIRY_S: u32 = 86_400;

/// A command of the workload.
#[derive(Debug, Clone)]
pub struct Command {
    /// Its name in the report.
    pub label: String,
    /// The request to send.
    pub template: Template,
    /// What its connection sends next, each after the previous reply. The request ends with the last reply.
    pub then: Vec<Template>,
    /// Its weight relative to the other commands.
    pub weight: u32,
    /// Whether it only reads, so that a replica can answer it.
    pub reads: bool,
    /// The data that it needs.
    pub fill: Option<Fill>,
}

/// A command that writes the data that another command reads or removes.
#[derive(Debug, Clone, PartialEq)]
pub struct Fill {
    /// The command. If it contains `__key__`, it runs once for every key.
    pub template: Template,
    /// How often it runs if it does not. `None`: as often as the command that needs the data.
    pub count: Option<u64>,
}

/// Further connections, which only receive the messages of a channel.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Subscribers {
    /// Their number, over all threads.
    pub count: u16,
    /// The channel.
    pub channel: String,
}

/// A workload.
#[derive(Debug, Clone)]
pub struct Workload {
    /// The name of the file, or `flags`.
    pub name: String,
    /// A description of one line.
    pub about: String,
    /// Its commands.
    pub commands: Vec<Command>,
    /// Whether each command runs separately, one after the other, instead of all of them mixed.
    pub in_turn: bool,
    /// The keys.
    pub keys: Keys,
    /// Sizes of values in bytes.
    pub values: Sizes,
    /// Range of `__ttl__` in seconds.
    pub expiry: (u64, u64),
    /// Set in verify mode, to the number of threads. Values are then verifiable, and each thread has its own keys (see
    /// [`crate::ledger`]).
    pub verify_threads: Option<u64>,
    /// Commands that write every key before the run (`SET __key__ __data__`). Empty if unknown.
    pub preload: Vec<Template>,
    /// The share of reads sent to replicas, 0 to 1.
    pub replica_share: f64,
    /// A Lua script to load before the run.
    pub script: Option<String>,
    /// Its SHA-1, once a server has loaded it.
    pub sha: String,
    /// Who listens during the run.
    pub subscribers: Subscribers,
    /// Recorded traffic to replay. If set, all other fields are ignored.
    pub recording: Option<Arc<Recording>>,
    pool: Vec<u8>,
}

/// A request that is not encoded yet.
#[derive(Debug, Clone)]
pub struct Drawn {
    /// Its number in the run.
    pub number: u64,
    /// Its first key.
    pub key: u64,
    /// Generator for its remaining random choices.
    pub random: Random,
    /// Index of its command.
    pub command: u16,
    /// Its slot ([`Workload::place`]). `None` if any node can answer it.
    pub slot: Option<u16>,
    /// The recorded client that sends it.
    pub client: Option<u32>,
    /// The cursor of the connection that sends it.
    pub cursor: u64,
    /// How many of its round trips are done. All but the first are in [`Command::then`].
    pub trips: u32,
}

impl Workload {
    /// Creates a workload of `WEIGHT: command` lines (the weight is optional), with 64-byte values and a million keys.
    pub fn of_commands(lines: &[String]) -> Result<Workload, String> {
        let commands = lines.iter().map(|line| parse_command(line)).collect::<Result<_, _>>()?;
        let keys = Keys::new(1_000_000, "key:", Sizes::Fixed(16), 0, "uniform")?;
        let mut workload = Workload {
            name: "flags".into(),
            about: lines.join(", "),
            commands,
            in_turn: false,
            keys,
            values: Sizes::Fixed(64),
            expiry: (60, 3600),
            verify_threads: None,
            preload: Vec::new(),
            replica_share: 0.0,
            script: None,
            sha: String::new(),
            subscribers: Subscribers::default(),
            recording: None,
            pool: Vec::new(),
        };
        workload.set_values(Sizes::Fixed(64));
        Ok(workload)
    }

    /// Creates a workload that replays `recording`, read from the file `name`.
    pub fn repeating(name: &str, recording: Recording) -> Result<Workload, String> {
        let mut workload = Workload::of_commands(&[])?;
        workload.name = name.into();
        let (commands, clients) = (count(recording.commands.len() as u64), count(recording.clients as u64));
        let seconds = recording.seconds();
        workload.about =
            format!("{commands} recorded commands of {clients} connections, over {seconds:.1} s");
        let plain = command(1, &["PING"])?;
        let named = |name: &String| Command { label: name.clone(), ..plain.clone() };
        workload.commands = recording.names.iter().map(named).collect();
        workload.recording = Some(Arc::new(recording));
        Ok(workload)
    }

    /// Its name in reports.
    pub fn label(&self) -> String {
        let labels = || self.commands.iter().map(|command| &command.label[..]).collect::<Vec<_>>().join("+");
        if self.recording.is_some() { "replay".into() } else { labels() }
    }

    /// Sets the sizes of values.
    pub fn set_values(&mut self, values: Sizes) {
        let mut random = Random::of(0x706f_6f6c, 0);
        let letter = |_| b'!' + random.below(94) as u8;
        self.pool = (0..values.max() + POOL_SLACK).map(letter).collect();
        self.values = values;
    }

    /// A workload that runs `template` once for each key.
    pub fn writing(&self, template: Template) -> Workload {
        let label = format!("preload {}", template.name());
        let commands =
            vec![Command { label, template, then: Vec::new(), weight: 1, reads: false, fill: None }];
        let keys = self.keys.in_order(self.keys.count());
        Workload { commands, keys, replica_share: 0.0, subscribers: Subscribers::default(), ..self.clone() }
    }

    /// A workload for verify mode. `reads` is the percentage of reads, and each of `threads` threads has its own keys.
    /// `prefix` must be new, so that old values are not mistaken for those of this run. The keys expire.
    pub fn verifying(&self, threads: u64, reads: u32, prefix: &str) -> Result<Workload, String> {
        let set = format!("{}: SET __key__ __data__ EX {VERIFY_EXPIRY_S}", 100 - reads);
        let lines = [set, format!("{reads}: GET __key__")];
        let mut workload = Workload::of_commands(&lines[..if reads > 0 { 2 } else { 1 }])?;
        let count = (self.keys.count() / threads).max(1) * threads;
        workload.keys = Keys::new(count, prefix, Sizes::Fixed(1), 0, "sequential")?;
        workload.values = self.values.clone();
        workload.replica_share = self.replica_share;
        workload.verify_threads = Some(threads);
        workload.name = "verify".into();
        Ok(workload)
    }

    /// The workloads to run one after the other: one per command, or a single one with all commands.
    pub fn runs(&self) -> Vec<Workload> {
        if !self.in_turn {
            return vec![self.clone()];
        }
        let alone = |command: &Command| Workload { commands: vec![command.clone()], ..self.clone() };
        self.commands.iter().map(alone).collect()
    }

    /// Whether a command contains `__cursor__`.
    pub fn has_cursor(&self) -> bool {
        self.templates().any(Template::has_cursor)
    }

    /// Whether a connection may send several requests at once. A cursor is known only from the previous reply, and a
    /// `then` would be stuck behind the next request if that blocks.
    pub fn can_pipeline(&self) -> bool {
        !self.has_cursor() && self.commands.iter().all(|command| command.then.is_empty())
    }

    fn templates(&self) -> impl Iterator<Item = &Template> {
        self.commands.iter().flat_map(|command| [&command.template].into_iter().chain(&command.then))
    }

    /// What `draw` sends next.
    pub fn template(&self, draw: &Drawn) -> &Template {
        let command = &self.commands[usize::from(draw.command)];
        command.then[..draw.trips as usize].last().unwrap_or(&command.template)
    }

    /// Creates request `number` of the run with this seed.
    pub fn draw(&self, seed: u64, number: u64) -> Drawn {
        let mut random = Random::of(seed, number);
        if let Some(recording) = &self.recording {
            let Recorded { name: command, slot, client, .. } = recording.commands[number as usize];
            return Drawn {
                number,
                key: 0,
                random,
                command,
                slot,
                client: Some(client),
                cursor: 0,
                trips: 0,
            };
        }
        let command = self.pick_command(&mut random);
        let has_key = self.commands[command].template.has_key();
        let mut key = if has_key { self.keys.pick(number, &mut random) } else { 0 };
        if let Some(threads) = self.verify_threads.filter(|_| command == 1) {
            // Reads use any key of the same thread, so that they do not always follow a write to the same key.
            let any = random.below(self.keys.count());
            key = any - any % threads + number % threads;
        }
        Drawn { number, key, random, command: command as u16, slot: None, client: None, cursor: 0, trips: 0 }
    }

    /// Determines the slot of `draw`. Only needed in a cluster.
    pub fn place(&self, draw: &mut Drawn, scratch: &mut Vec<u8>) {
        if self.recording.is_some() {
            return;
        }
        draw.slot = self.commands[usize::from(draw.command)].template.slot(self, draw, scratch);
    }

    /// Appends the encoded request to `out`. `scratch` is a temporary buffer.
    pub fn encode(&self, draw: &Drawn, scratch: &mut Vec<u8>, out: &mut Vec<u8>) {
        if let Some(recording) = &self.recording {
            return out.extend_from_slice(recording.encoded(draw.number));
        }
        self.template(draw).encode(self, draw, scratch, out);
    }

    /// Appends a value for `draw` to `out`: printable bytes that do not compress well.
    pub fn write_value(&self, draw: &mut Drawn, out: &mut Vec<u8>) {
        let size = self.values.pick(&mut draw.random);
        if self.verify_threads.is_some() {
            return crate::ledger::write_value(draw.key, draw.number, size, out);
        }
        let start = draw.random.below((self.pool.len() - size) as u64) as usize;
        out.extend_from_slice(&self.pool[start..start + size]);
    }

    fn pick_command(&self, random: &mut Random) -> usize {
        if self.commands.len() == 1 {
            return 0;
        }
        let total: u64 = self.commands.iter().map(|c| u64::from(c.weight)).sum();
        let mut at = random.below(total);
        for (index, command) in self.commands.iter().enumerate() {
            match at.checked_sub(u64::from(command.weight)) {
                Some(rest) => at = rest,
                None => return index,
            }
        }
        self.commands.len() - 1
    }
}

/// Parses `9: GET __key__`, or `GET __key__` with weight 1.
fn parse_command(line: &str) -> Result<Command, String> {
    let (weight, text) = match line.split_once(':') {
        Some((weight, text)) if weight.trim().parse::<u32>().is_ok() => {
            (weight.trim().parse().expect("just tried"), text)
        }
        _ => (1, line),
    };
    command(weight, &[text])
}

fn command(weight: u32, lines: &[impl AsRef<str>]) -> Result<Command, String> {
    let template = Template::parse_all(lines)?;
    if weight == 0 {
        return Err(format!("'{}': a weight must be at least 1", lines[0].as_ref()));
    }
    let reads = template.name() == "GET"; // for other commands the server knows
    Ok(Command { label: template.name(), template, then: Vec::new(), weight, reads, fill: None })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn weights_are_kept() {
        let lines = ["9: GET __key__".to_string(), "1: SET __key__ __data__".to_string()];
        let workload = Workload::of_commands(&lines).unwrap();
        let sets = (0..100_000).filter(|&n| workload.draw(1, n).command == 1).count();
        // Five standard deviations (95 each) around 10,000.
        assert!((9_525..10_475).contains(&sets), "{sets}");
    }

    #[test]
    fn the_slot_is_that_of_the_key_sent() {
        let workload = Workload::of_commands(&["GET __key__".to_string()]).unwrap();
        let (mut scratch, mut out) = (Vec::new(), Vec::new());
        let mut draw = workload.draw(1, 77);
        workload.place(&mut draw, &mut scratch);
        workload.encode(&draw, &mut scratch, &mut out);
        let key = &out[out.len() - 18..out.len() - 2];
        assert_eq!(draw.slot, Some(base::key_slot(key).number()));
    }

    #[test]
    fn a_weight_of_nothing_is_refused() {
        assert!(Workload::of_commands(&["0: GET __key__".to_string()]).is_err());
        assert!(Workload::of_commands(&["GET a:b".to_string()]).is_ok(), "a colon inside is no weight");
    }
}
