//! Parsing of the CLUSTER subcommands that change state.
//!
//! Each subcommand has its own method for callers with typed arguments. [`Cluster::command`] parses the words a client
//! sent, checks them in the same order as Redis and replies with Redis's texts.

use base::{NodeId, Slot};

use crate::command_error::CommandError;
use crate::config::BUS_PORT_OFFSET;
use crate::manual_failover::FailoverMode;
use crate::slot_commands::SetSlot;
use crate::state::Cluster;

/// What commands need to know about this node's keyspace.
pub trait Keys {
    /// The total number of keys.
    fn total(&self) -> u64;
    /// The number of keys in a slot.
    fn in_slot(&self, slot: Slot) -> u64;
}

/// The sender of a command.
#[derive(Debug, Clone, Copy)]
pub struct Client<'a> {
    /// The client's description for the log, as in CLIENT LIST.
    pub description: &'a str,
    /// Whether the sender is this replica's master, over the replication link.
    pub is_master: bool,
}

/// The reply to a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    /// `+OK`.
    Ok,
    /// Any other simple string.
    Simple(String),
    /// An integer.
    Integer(i64),
}

impl Cluster {
    /// Runs `CLUSTER words...` if it is a subcommand that changes state (or COUNT-FAILURE-REPORTS); otherwise returns
    /// `None`. SAVECONFIG returns before the file is written: the driver must reply to the client only after that.
    pub fn command(
        &mut self,
        words: &[&str],
        keys: &dyn Keys,
        client: Client,
        now: u64,
    ) -> Option<Result<Reply, CommandError>> {
        let name = words.first()?.to_ascii_lowercase();
        let done = |result: Result<(), CommandError>| result.map(|()| Reply::Ok);
        let result = match (name.as_str(), &words[1..]) {
            ("meet", [ip, port, rest @ ..]) if rest.len() <= 1 => done(self.meet_words(ip, port, rest, now)),
            ("forget", [id]) => done(self.forget(id, now)),
            ("replicate", [id]) => done(self.replicate(id, keys.total() > 0, now)),
            ("replicate", [no, one]) if no.eq_ignore_ascii_case("no") && one.eq_ignore_ascii_case("one") => {
                self.replicate_no_one(now);
                Ok(Reply::Ok)
            }
            ("reset", rest) if rest.len() <= 1 => done(self.reset_words(rest, keys, now)),
            ("failover", rest) if rest.len() <= 1 => done(self.failover_words(rest, client, now)),
            ("addslots", slots @ [_, ..]) => done(each_slot(slots).and_then(|s| self.add_slots(&s, now))),
            ("delslots", slots @ [_, ..]) => done(each_slot(slots).and_then(|s| self.del_slots(&s, now))),
            ("addslotsrange", ends @ [_, _, ..]) => {
                done(ranges("addslotsrange", ends).and_then(|s| self.add_slots(&s, now)))
            }
            ("delslotsrange", ends @ [_, _, ..]) => {
                done(ranges("delslotsrange", ends).and_then(|s| self.del_slots(&s, now)))
            }
            ("flushslots", []) => done(self.flush_slots(keys.total() > 0, now)),
            ("setslot", rest @ [_, _, ..]) => done(self.set_slot_words(rest, keys, client, now)),
            ("bumpepoch", []) => Ok(Reply::Simple(self.bump_config_epoch(now))),
            ("set-config-epoch", [epoch]) => {
                done(integer(epoch).and_then(|epoch| self.set_config_epoch(epoch, now)))
            }
            ("saveconfig", []) => {
                self.save_config(now);
                Ok(Reply::Ok)
            }
            ("count-failure-reports", [id]) => {
                self.count_failure_reports(id, now).map(|count| Reply::Integer(count as i64))
            }
            _ => return None,
        };
        Some(result)
    }

    fn meet_words(&mut self, ip: &str, port: &str, rest: &[&str], now: u64) -> Result<(), CommandError> {
        let base: i64 = integer(port).map_err(|_| CommandError::BadBasePort(port.into()))?;
        let bus = match rest.first() {
            Some(text) => integer(text).map_err(|_| CommandError::BadBusPort((*text).into()))?,
            None => base.saturating_add(i64::from(BUS_PORT_OFFSET)),
        };
        self.meet(ip, base, bus, now)
    }

    fn reset_words(&mut self, rest: &[&str], keys: &dyn Keys, now: u64) -> Result<(), CommandError> {
        let hard = match rest.first().map(|word| word.to_ascii_lowercase()).as_deref() {
            None | Some("soft") => false,
            Some("hard") => true,
            Some(_) => return Err(CommandError::Syntax),
        };
        self.reset(hard, keys.total() > 0, now)
    }

    fn failover_words(&mut self, rest: &[&str], client: Client, now: u64) -> Result<(), CommandError> {
        let mode = match rest.first().map(|word| word.to_ascii_lowercase()).as_deref() {
            None => FailoverMode::Graceful,
            Some("force") => FailoverMode::Force,
            Some("takeover") => FailoverMode::Takeover,
            Some(_) => return Err(CommandError::Syntax),
        };
        self.failover(mode, client.description, now)
    }

    fn set_slot_words(
        &mut self,
        words: &[&str],
        keys: &dyn Keys,
        client: Client,
        now: u64,
    ) -> Result<(), CommandError> {
        let (slot, action) = self.read_set_slot(words, client.is_master)?;
        self.set_slot(slot, action, keys.in_slot(slot), client.is_master, now)
    }

    /// Parses the words after `CLUSTER SETSLOT`.
    ///
    /// # Errors
    /// The same as in Redis.
    pub fn read_set_slot(&self, words: &[&str], from_master: bool) -> Result<(Slot, SetSlot), CommandError> {
        if self.myself().is_replica() && !from_master {
            return Err(CommandError::SetSlotOnReplica);
        }
        let slot = slot(words.first().unwrap_or(&""))?;
        let verb = words.get(1).map(|word| word.to_ascii_lowercase()).unwrap_or_default();
        let name = words.get(2);
        let id = |unknown: fn(String) -> CommandError| {
            let name = name.ok_or(CommandError::BadSetSlot)?;
            name.parse::<NodeId>().map_err(|_| unknown((*name).into()))
        };
        let (action, options) = match verb.as_str() {
            "stable" => (SetSlot::Stable, 2),
            "migrating" => (SetSlot::Migrating(id(CommandError::DontKnowNode)?), 3),
            "importing" => (SetSlot::Importing(id(CommandError::DontKnowNode)?), 3),
            "node" => (SetSlot::Node(id(CommandError::UnknownNode)?), 3),
            _ => return Err(CommandError::BadSetSlot),
        };
        check_options(&words[options..])?;
        Ok((slot, action))
    }
}

/// Checks `TIMEOUT ms`, the only option of SETSLOT. The server does the waiting for replicas.
fn check_options(words: &[&str]) -> Result<(), CommandError> {
    for (at, _) in words.iter().enumerate().filter(|(_, word)| word.eq_ignore_ascii_case("timeout")) {
        let text = words.get(at + 1).ok_or(CommandError::MissingTimeout)?;
        let timeout = integer(text).map_err(|_| CommandError::BadTimeout)?;
        if timeout < 0 {
            return Err(CommandError::NegativeTimeout);
        }
    }
    Ok(())
}

fn integer(text: &str) -> Result<i64, CommandError> {
    // Redis accepts no plus sign and no leading zeros.
    let number: i64 = text.parse().map_err(|_| CommandError::NotAnInteger)?;
    if number.to_string() == text { Ok(number) } else { Err(CommandError::NotAnInteger) }
}

fn slot(text: &str) -> Result<Slot, CommandError> {
    let number = integer(text).map_err(|_| CommandError::BadSlot)?;
    u16::try_from(number).ok().and_then(Slot::new).ok_or(CommandError::BadSlot)
}

fn each_slot(words: &[&str]) -> Result<Vec<(Slot, Slot)>, CommandError> {
    words.iter().map(|word| slot(word).map(|slot| (slot, slot))).collect()
}

fn ranges(name: &'static str, words: &[&str]) -> Result<Vec<(Slot, Slot)>, CommandError> {
    let (pairs, []) = words.as_chunks() else { return Err(CommandError::Arity(name)) };
    pairs.iter().map(|[first, last]| Ok((slot(first)?, slot(last)?))).collect()
}
