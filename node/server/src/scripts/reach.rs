//! The slots that a script or a transaction can reach. A write cannot be undone, so whatever would refuse one of its
//! commands must refuse the request before it begins.
//!
//! Where the text of a script does not show a key, the convention of Redis Cluster is assumed: a script whose declared
//! keys have a hash tag stays with that tag, and so does any script on a core's own port. Other scripts, and those with the
//! flag `allow-cross-slot-keys`, can reach any slot.

use base::{Slot, hash_tag, key_slot};
use cluster::Cluster;
use commands::table::{self, CommandRef, CrossCore};
use commands::{Args, CommandResult, Error};
use config::ParallelScripts;
use scripting::Flags;

use crate::client::transaction::Queued;
use crate::core::Core;
use crate::route::TRY_AGAIN;
use crate::scripts::prepare::{Code, find_code};
use crate::scripts::summary::{Source, Summary, Usage};

const UNDECLARED_KEY_MIGRATING: Error =
    Error::new("TRYAGAIN Script may access undeclared keys during rehashing of their slot");

/// A use of a key.
struct Access {
    /// `None` for any slot.
    slot: Option<Slot>,
    /// Routing has not seen the key.
    is_undeclared: bool,
    usage: Usage,
}

/// The keys that a request can use.
#[derive(Default)]
pub struct Reach {
    accesses: Vec<Access>,
    is_cross_core: bool,
    /// `ingress-parallel-scripts` is `tagged`.
    expects_tags: bool,
    is_assumed: bool,
    /// The slots of concatenated names that are assumed to stay with a hash tag, or not to be used.
    doubtful: Vec<Slot>,
}

fn has_tag(key: &[u8]) -> bool {
    hash_tag(key).len() < key.len()
}

/// The hash tag of all `keys`. Some of them may be just the tag: Redisson adds `{name}:timeout` to the key `name`.
pub(super) fn common_tag<'a>(keys: &[&'a [u8]]) -> Option<&'a [u8]> {
    let tag = hash_tag(keys.iter().find(|key| has_tag(key))?);
    keys.iter().all(|key| hash_tag(key) == tag).then_some(tag)
}

impl Reach {
    pub fn of_command(core: &mut Core, command: CommandRef, args: &Args<'_>) -> Reach {
        let mut reach = Reach::of_queue(core, &[]);
        reach.add(core, command, args);
        reach
    }

    pub fn of_queue(core: &mut Core, queue: &[Queued]) -> Reach {
        let expects_tags = core.env.config().ringmaster.ingress_parallel_scripts == ParallelScripts::Tagged;
        let mut reach = Reach { is_cross_core: core.coordinator.is_open(), expects_tags, ..Reach::default() };
        queue.iter().for_each(|queued| reach.add(core, queued.command, &Args::new(&queued.words())));
        reach
    }

    fn add(&mut self, core: &mut Core, command: CommandRef, args: &Args<'_>) {
        if !command.is_script() {
            self.add_command(command, args);
        // A script that is not found fails before it uses a key.
        } else if let Ok((code, keys)) = find_code(core, command, args) {
            let is_read_only = command.has(table::READONLY) || code.has(Flags::NO_WRITES);
            let (first, (keys, rest)) = (self.accesses.len(), args[3..].split_at(keys));
            self.add_script(&code, keys, rest);
            self.accesses[first..].iter_mut().for_each(|access| access.usage.writes &= !is_read_only);
        }
    }

    /// Adds a command that is no script.
    pub fn add_command(&mut self, command: CommandRef, args: &Args<'_>) {
        if command.name == "swapdb" {
            self.add_any_slot(Usage::SWAP);
        }
        if command.has_patterns(args) {
            self.add_pattern();
        }
        let joins = matches!(command.cross_core, CrossCore::Lend(_));
        let crosses_databases = commands::other_database(&command, args).is_some();
        // A command with a malformed number of keys names none. Its handler refuses it.
        let _ = command.each_key_use(args, &mut |at, flags| {
            let writes = command.has(table::WRITE) && command.changes_key(flags);
            self.add_key(args[at], false, Usage { writes, joins, crosses_databases });
        });
    }

    fn add_script(&mut self, code: &Code, keys: &[&[u8]], rest: &[&[u8]]) {
        let is_free = keys.is_empty() || code.has(Flags::ALLOW_CROSS_SLOT);
        // A name that is built from a key without a tag is in another slot, so only `tagged` takes that risk.
        let has_tags = keys.iter().all(|key| has_tag(key)) || self.expects_tags && common_tag(keys).is_some();
        let stays = !is_free && (!self.is_cross_core || has_tags);
        for &(ref source, usage) in &Summary::of(code.text()).keys {
            // A joined name may be that of a branch which does not run, and must not get a request with hash tags refused.
            let is_assumed = stays && matches!(source, Source::Joined(_));
            let mut names = source.names([keys, rest]);
            self.doubtful.extend(names.take_if(|_| is_assumed).iter().flatten().map(|name| key_slot(name)));
            if let Some(names) = names {
                for key in names.iter().map(|name| &**name) {
                    self.add_key(key, !matches!(source, Source::Declared(_)) && !keys.contains(&key), usage);
                }
                continue;
            }
            match source {
                Source::Pattern => self.add_pattern(),
                _ if source.is_message(rest) => {}
                _ if stays && *source != Source::All => {
                    keys.iter().for_each(|key| self.add_key(key, true, usage));
                    self.is_assumed = true;
                }
                _ => {
                    keys.iter().for_each(|key| self.add_key(key, false, usage));
                    self.add_any_slot(usage);
                }
            }
        }
    }

    fn add_key(&mut self, key: &[u8], is_undeclared: bool, usage: Usage) {
        // Only keys of the same slot are hard to join, and only if they can be on two cores.
        let usage = Usage { joins: usage.joins && self.is_cross_core && has_tag(key), ..usage };
        self.accesses.push(Access { slot: Some(key_slot(key)), is_undeclared, usage });
    }

    /// On a core's own port, the patterns of SORT must have the hash tag of its key.
    fn add_pattern(&mut self) {
        if self.is_cross_core {
            self.accesses.push(Access { slot: None, is_undeclared: true, usage: Usage::PATTERN });
        }
    }

    fn add_any_slot(&mut self, usage: Usage) {
        self.accesses.push(Access {
            slot: None,
            is_undeclared: true,
            usage: Usage { joins: false, ..usage },
        });
    }

    /// Whether some of the slots are only assumed.
    pub fn is_assumed(&self) -> bool {
        self.is_assumed
    }

    /// The slots that it can write, with `None` for any slot.
    pub fn written_slots(&self) -> impl Iterator<Item = Option<Slot>> {
        self.accesses.iter().filter(|access| access.usage.writes).map(|access| access.slot)
    }

    /// The uses that must not fail, which are none if the request only reads.
    fn vital(&self) -> impl Iterator<Item = &Access> {
        let writes = self.written_slots().next().is_some();
        self.accesses.iter().filter(move |_| writes)
    }

    /// The slots of the undeclared keys of a request that writes, with `None` for any slot.
    pub fn undeclared_slots(&self) -> impl Iterator<Item = Option<Slot>> {
        let doubtful = self.vital().next().into_iter().flat_map(|_| &self.doubtful).copied().map(Some);
        self.vital().filter(|access| access.is_undeclared).map(|access| access.slot).chain(doubtful)
    }

    /// Refuses the request if one of its commands could fail because MIGRATE has moved a slot of this node in part.
    /// `imported` are the slots that cores of its cross-core transaction are importing.
    pub fn check_open_slots(&self, cluster: &Cluster, imported: &[Slot]) -> CommandResult {
        // For a cross-core transaction, the source of a slot speaks for its target.
        let slots = cluster.open_slots().filter(|slot| !self.is_cross_core || cluster.serves(*slot));
        for slot in slots.filter(|_| cluster.myself().is_master()) {
            let is_frozen = cluster.is_move_interrupted(slot) || cluster.is_collected(slot);
            // A wrong assumption would bring a deleted key back.
            if is_frozen && self.is_assumed && self.is_cross_core && self.vital().next().is_some() {
                return Err(UNDECLARED_KEY_MIGRATING);
            }
            let follows_keys = imported.contains(&slot) && !cluster.config().synchronous && !is_frozen;
            for access in self.vital().filter(|access| access.slot.is_none_or(|own| own == slot)) {
                if access.usage.joins || access.usage.crosses_databases {
                    return Err(TRY_AGAIN);
                }
                if access.is_undeclared && !follows_keys {
                    return Err(UNDECLARED_KEY_MIGRATING);
                }
            }
        }
        Ok(())
    }
}
