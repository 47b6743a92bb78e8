//! Client libraries and job queues in their Sentinel modes. Each runs as one process through all failovers.
//!
//! Each takes numbers from the counter `sent:NAME` and sends them to itself, as jobs or messages. The receiver adds
//! them to the sorted set `done:NAME`. An error that a failover of Redis would not cause ends the process.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use kit::{Value, wait_until};

use super::sentinel::Group;

/// The name of each application, and its command in this folder.
const COMMANDS: [(&str, &[&str]); 5] = [
    ("redis-py", &["../../.venv/bin/python", "redis_py.py"]),
    ("celery", &["../../.venv/bin/python", "celery_tasks.py"]),
    ("ioredis", &["node", "ioredis.mjs"]),
    ("bullmq", &["node", "bullmq.mjs"]),
    ("sidekiq", &["sidekiq", "-c", "2", "-r", "./sidekiq_jobs.rb"]),
];

/// Number of new jobs that show that an application is at work.
const ENOUGH: i64 = 5;

struct Application {
    name: &'static str,
    child: Child,
    log: PathBuf,
}

/// The end of a log, without repetitions.
fn last_lines(log: &Path) -> String {
    let log = fs::read_to_string(log).unwrap_or_default();
    let mut lines: Vec<&str> = log.lines().collect();
    lines.dedup();
    lines[lines.len().saturating_sub(30)..].join("\n")
}

impl Drop for Application {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        if std::thread::panicking() {
            eprintln!("the log of {} ends:\n{}", self.name, last_lines(&self.log));
        }
        let _ = fs::remove_file(&self.log);
    }
}

/// All applications. They are killed when this value is dropped.
pub struct Applications(Vec<Application>);

impl Applications {
    pub fn start(group: &Group) -> Applications {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("e2e/standalone");
        let sentinels = group.sentinel_ports().map(|port| port.to_string());
        let start = |(name, words): (&'static str, &[&str])| {
            let log = std::env::temp_dir().join(format!("ringmaster-test-{}-{name}", std::process::id()));
            let file = File::create(&log).expect("the temporary folder can be written");
            let child = Command::new(words[0])
                .args(&words[1..])
                .current_dir(&folder)
                .env("SENTINEL_PORTS", sentinels.join(" "))
                .stdin(Stdio::null())
                .stdout(file.try_clone().expect("a file"))
                .stderr(file)
                .spawn()
                .unwrap_or_else(|e| panic!("{} does not start: {e}: run tests/run install", words[0]));
            Application { name, child, log }
        };
        Applications(COMMANDS.into_iter().map(start).collect())
    }

    /// Waits until each has sent new jobs through the present master, and has done them.
    pub fn wait_for_more(&mut self, group: &Group) {
        let mut master = group.master().client();
        let sent: Vec<Value> =
            self.0.iter().map(|one| master.line(&format!("INCR sent:{}", one.name))).collect();
        for (Application { name, child, log }, sent) in self.0.iter_mut().zip(sent) {
            let Value::Integer(sent) = sent else { panic!("{sent}") };
            wait_until(&format!("{name} does new jobs"), || {
                let status = child.try_wait().expect("a child of ours");
                assert_eq!(status, None, "{name} has ended:\n{}", last_lines(log));
                let done = master.line(&format!("ZCOUNT done:{name} {sent} +inf"));
                matches!(done, Value::Integer(done) if done >= ENOUGH)
            });
        }
    }
}
