//! The clients that sent MONITOR, and the format of the lines that they receive. `pubsub::monitor::feed` sends the lines.
//!
//! Source: the command page of MONITOR.

mod feed;
pub mod handlers;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt::Write as _;

use commands::Args;
use commands::table::CommandRef;
pub use feed::{
    forget_monitor, notify_monitors, notify_monitors_of_call, notify_monitors_of_script, send_to_monitors,
};
use runtime::clock;
use store::DbIndex;

use crate::client::connection::Client;
use crate::process::CoreState;
use crate::process::env::Env;
use crate::telemetry::secrets::without_secrets;

/// The monitors of a core.
#[derive(Default)]
pub struct Monitors {
    /// By client index: whether the client connected to the ingress port.
    clients: BTreeMap<u32, bool>,
}

impl Monitors {
    /// Adds a monitor.
    fn add(&mut self, env: &Env, client: &Client) {
        self.clients.insert(client.index(), client.is_ingress());
        self.show(env);
    }

    /// Removes a monitor.
    fn remove(&mut self, env: &Env, client: u32) {
        self.clients.remove(&client);
        self.show(env);
    }

    fn show(&self, env: &Env) {
        let states = env.process().core_states();
        states.set(env.index(), CoreState::HasIngressMonitors, self.clients.values().any(|ingress| *ingress));
        states.set(env.index(), CoreState::HasMonitors, !self.clients.is_empty());
    }

    /// The clients that receive a line. `here`: the command ran on this core.
    fn receivers(&self, here: bool) -> Vec<u32> {
        self.clients.iter().filter(|(_, ingress)| here || **ingress).map(|(client, _)| *client).collect()
    }
}

/// A client's address as MONITOR shows it.
fn sender(client: &Client) -> Cow<'_, str> {
    match client.listener().is_unix() {
        true => format!("unix:{}", client.peer().trim_end_matches(":0")).into(),
        false => client.peer().into(),
    }
}

/// Formats a line: `+TIME [DB SENDER] "word" ...`
fn line(db: DbIndex, sender: &str, command: CommandRef, args: &Args<'_>) -> String {
    let us = clock::unix_us();
    let mut line = format!("+{}.{:06} [{db} {sender}]", us / 1_000_000, us % 1_000_000);
    for word in without_secrets(command, args) {
        line.push(' ');
        quote(&mut line, word);
    }
    line.push_str("\r\n");
    line
}

/// Appends a word in double quotes, with escapes for what is not printable.
pub fn quote(line: &mut String, word: &[u8]) {
    line.push('"');
    for byte in word {
        match byte {
            b'\\' | b'"' => line.extend(['\\', char::from(*byte)]),
            b'\n' => line.push_str("\\n"),
            b'\r' => line.push_str("\\r"),
            b'\t' => line.push_str("\\t"),
            0x07 => line.push_str("\\a"),
            0x08 => line.push_str("\\b"),
            b' '..=b'~' => line.push(char::from(*byte)),
            _ => drop(write!(line, "\\x{byte:02x}")),
        }
    }
    line.push('"');
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_quoted() {
        let mut line = String::new();
        quote(&mut line, b"a \"b\"\\\r\n\t\x07\x08\x00\xff~");
        assert_eq!(line, r#""a \"b\"\\\r\n\t\a\b\x00\xff~""#);
    }

    #[test]
    fn a_line() {
        let words: [&[u8]; 3] = [b"auth", b"user", b"secret"];
        let args = Args::new(&words);
        let line = line(0, "lua", CommandRef::resolve(&args).unwrap(), &args);
        let (time, rest) = line.split_once(' ').unwrap();
        assert!(time.starts_with('+') && time.split_once('.').unwrap().1.len() == 6);
        assert_eq!(rest, "[0 lua] \"auth\" \"(redacted)\" \"(redacted)\"\r\n");
    }
}
