//! A selector: rules for commands, keys, channels and databases that apply together.

use std::collections::BTreeSet;

use commands::Args;
use commands::table::{self, Channels, CommandRef, KeyFlags};

use crate::check::{Denial, Reason};
use crate::command_rules::CommandRules;
use crate::databases;
use crate::pattern::{Access, KeyPattern, Pattern, READ, WRITE};
use crate::rule::{RuleError, has_space};

/// The defaults for new users and selectors.
#[derive(Debug, Clone, Copy, Default)]
pub struct Defaults {
    /// Whether all channels are allowed (`acl-pubsub-default allchannels`).
    pub all_channels: bool,
}

/// Everything, or a list of patterns.
#[derive(Debug, Clone)]
enum Allowed<T> {
    All,
    Listed(Vec<T>),
}

/// The allowed commands, keys and channels.
#[derive(Debug, Clone)]
pub struct Selector {
    commands: CommandRules,
    keys: Allowed<KeyPattern>,
    channels: Allowed<Pattern>,
    /// `None` allows all.
    databases: Option<BTreeSet<u32>>,
}

impl Selector {
    /// Creates a selector that allows nothing except the `defaults`.
    pub fn new(defaults: Defaults) -> Selector {
        let channels = if defaults.all_channels { Allowed::All } else { Allowed::Listed(Vec::new()) };
        Selector {
            commands: CommandRules::all_or_none(false),
            keys: Allowed::Listed(Vec::new()),
            channels,
            databases: None,
        }
    }

    /// Parses a selector in parentheses.
    pub fn parse(rule: &[u8], defaults: Defaults) -> Result<Selector, RuleError> {
        let inside =
            rule.strip_prefix(b"(").and_then(|rest| rest.strip_suffix(b")")).ok_or(RuleError::Syntax)?;
        let mut selector = Selector::new(defaults);
        // A quote that is not closed is a part of a pattern, as it is outside of selectors.
        let plain =
            || inside.split(|byte| *byte == b' ').filter(|word| !word.is_empty()).map(Vec::from).collect();
        for rule in resp::split_line(inside).unwrap_or_else(plain) {
            selector.apply(&rule)?;
        }
        Ok(selector)
    }

    /// Applies a rule for commands, keys or channels.
    pub fn apply(&mut self, rule: &[u8]) -> Result<(), RuleError> {
        match rule.to_ascii_lowercase().as_slice() {
            b"allkeys" | b"~*" => self.keys = Allowed::All,
            b"resetkeys" => self.keys = Allowed::Listed(Vec::new()),
            b"allchannels" | b"&*" => self.channels = Allowed::All,
            b"resetchannels" => self.channels = Allowed::Listed(Vec::new()),
            b"alldbs" => self.databases = None,
            b"resetdbs" => self.databases = Some(BTreeSet::new()),
            [b'd', b'b', b'=', list @ ..] => self.databases = Some(databases::parse(list)?),
            b"allcommands" => self.commands = CommandRules::all_or_none(true),
            b"nocommands" => self.commands = CommandRules::all_or_none(false),
            [b'~' | b'%', ..] => return self.add_keys(rule),
            [b'&', ..] => return self.add_channels(&rule[1..]),
            [sign @ (b'+' | b'-'), b'@', category @ ..] => {
                return self.commands.set_category(*sign == b'+', category);
            }
            [sign @ (b'+' | b'-'), command @ ..] => return self.commands.set_command(*sign == b'+', command),
            _ => return Err(RuleError::Syntax),
        }
        Ok(())
    }

    /// Applies a key rule: `~pattern`, `%R~pattern`, `%W~pattern` or `%RW~pattern`. Without `~`, the pattern is empty.
    fn add_keys(&mut self, rule: &[u8]) -> Result<(), RuleError> {
        let Allowed::Listed(keys) = &mut self.keys else { return Err(RuleError::KeysAfterAll) };
        let tilde = rule.iter().position(|byte| *byte == b'~');
        let (sign, text) = tilde.map_or((rule, &[][..]), |tilde| (&rule[..tilde], &rule[tilde + 1..]));
        let access = match sign.to_ascii_uppercase().as_slice() {
            b"%R" => READ,
            b"%W" => WRITE,
            b"" | b"%RW" | b"%WR" => READ | WRITE,
            _ => return Err(RuleError::Syntax),
        };
        if has_space(text) {
            return Err(RuleError::Syntax);
        }
        match keys.iter_mut().find(|key| key.pattern.text() == text) {
            Some(known) => known.access |= access,
            None => keys.push(KeyPattern { pattern: Pattern::new(text), access }),
        }
        Ok(())
    }

    fn add_channels(&mut self, text: &[u8]) -> Result<(), RuleError> {
        let Allowed::Listed(channels) = &mut self.channels else { return Err(RuleError::ChannelsAfterAll) };
        if has_space(text) {
            return Err(RuleError::Syntax);
        }
        if !channels.iter().any(|known| known.text() == text) {
            channels.push(Pattern::new(text));
        }
        Ok(())
    }

    /// Whether all commands, keys and channels are allowed.
    pub fn allows_everything(&self) -> bool {
        let all = matches!((&self.keys, &self.channels), (Allowed::All, Allowed::All));
        all && self.databases.is_none() && self.commands.allows_everything()
    }

    /// Checks whether a command may run with these arguments while `database` is selected.
    pub fn check(&self, database: u32, found: &CommandRef, args: &Args<'_>) -> Result<(), Denial> {
        if !self.commands.allows(found, args) {
            return Err(Denial { reason: Reason::Command, index: 0 });
        }
        if let Some(allowed) = &self.databases
            && let Some(index) = databases::denied(allowed, database, found.command, args)
        {
            return Err(Denial { reason: Reason::Database, index });
        }
        if let (Allowed::Listed(patterns), [_, ..]) = (&self.keys, found.command.keys) {
            check_keys(patterns, found, args)?;
        }
        if let (Allowed::Listed(patterns), true) = (&self.channels, found.command.channels != Channels::None)
        {
            check_channels(patterns, found.command.channels, args)?;
        }
        Ok(())
    }

    /// Whether all keys are allowed, or some pattern with this access `fits`.
    pub(crate) fn has_key_pattern(&self, needed: Access, fits: impl Fn(&Pattern) -> bool) -> bool {
        match &self.keys {
            Allowed::All => true,
            Allowed::Listed(keys) => keys.iter().any(|one| one.access & needed != 0 && fits(&one.pattern)),
        }
    }

    /// The patterns that give this access.
    pub(crate) fn key_patterns(&self, needed: Access) -> Vec<Vec<u8>> {
        let Allowed::Listed(keys) = &self.keys else { return vec![b"*".to_vec()] };
        keys.iter().filter(|one| one.access & needed != 0).map(|one| one.pattern.text().to_vec()).collect()
    }

    /// Whether all keys may be read.
    pub fn reads_every_key(&self) -> bool {
        self.has_key_pattern(READ, |pattern| pattern.text() == b"*")
    }

    /// Whether `channel` may be used. If it is a pattern, the selector must have exactly the same pattern.
    pub fn allows_channel(&self, channel: &[u8], is_pattern: bool) -> bool {
        match &self.channels {
            Allowed::All => true,
            Allowed::Listed(patterns) => channel_is_among(patterns, channel, is_pattern),
        }
    }

    /// The channel patterns; `None` if all channels are allowed.
    pub fn channel_patterns(&self) -> Option<&[Pattern]> {
        match &self.channels {
            Allowed::All => None,
            Allowed::Listed(patterns) => Some(patterns),
        }
    }

    /// The command rules, for example `-@all +get`.
    pub fn describe_commands(&self) -> String {
        self.commands.describe()
    }

    /// The key rules, for example `~a %R~b*`.
    pub fn describe_keys(&self) -> Vec<u8> {
        match &self.keys {
            Allowed::All => b"~*".to_vec(),
            Allowed::Listed(keys) => joined(keys, |key, out| key.describe(out)),
        }
    }

    /// The channel rules, for example `&news.*`.
    pub fn describe_channels(&self) -> Vec<u8> {
        match &self.channels {
            Allowed::All => b"&*".to_vec(),
            Allowed::Listed(channels) => joined(channels, |channel, out| {
                out.push(b'&');
                out.extend_from_slice(channel.text());
            }),
        }
    }

    /// The database rule, for example `db=0,2`. It is empty if no database is allowed, and `None` if all are: Redis
    /// has no such rules, and can read users without them.
    pub fn describe_databases(&self) -> Option<String> {
        let numbers: Vec<String> = self.databases.as_ref()?.iter().map(u32::to_string).collect();
        Some(if numbers.is_empty() { String::new() } else { format!("db={}", numbers.join(",")) })
    }

    /// All rules, in a form from which the selector can be created again.
    pub fn describe(&self) -> Vec<u8> {
        let mut text = self.describe_keys();
        let mut part = |part: &[u8]| {
            if !text.is_empty() && !part.is_empty() {
                text.push(b' ');
            }
            text.extend_from_slice(part);
        };
        if matches!(self.channels, Allowed::Listed(_)) {
            part(b"resetchannels");
        }
        part(&self.describe_channels());
        if let Some(rule) = self.describe_databases() {
            part(if rule.is_empty() { b"resetdbs" } else { rule.as_bytes() });
        }
        part(self.describe_commands().as_bytes());
        text
    }
}

fn joined<T>(items: &[T], write: impl Fn(&T, &mut Vec<u8>)) -> Vec<u8> {
    let mut out = Vec::new();
    for item in items {
        if !out.is_empty() {
            out.push(b' ');
        }
        write(item, &mut out);
    }
    out
}

/// The access that a command needs to a key with these flags.
fn needed(flags: KeyFlags) -> Access {
    let reads = flags & table::ACCESS != 0;
    let writes = flags & (table::INSERT | table::DELETE | table::UPDATE) != 0;
    (u8::from(reads) * READ) | (u8::from(writes) * WRITE)
}

fn check_keys(patterns: &[KeyPattern], found: &CommandRef, args: &Args<'_>) -> Result<(), Denial> {
    let check = |index: usize, flags| {
        let (key, needed) = (args[index], needed(flags));
        let takes = |key_pattern: &KeyPattern| {
            key_pattern.access & needed == needed && key_pattern.pattern.matches(key)
        };
        match patterns.iter().any(takes) {
            true => Ok(()),
            false => Err(Denial { reason: Reason::Key, index }),
        }
    };
    if let Some((index, flags)) = found.command.single_key(args) {
        return check(index, flags);
    }
    let mut denied = None;
    let all = found.command.each_key_use(args, &mut |index, flags| {
        denied = denied.or_else(|| check(index, flags).err());
    });
    // If the number of keys is invalid, the keys are unknown. The command itself then reports the error.
    match (all, denied) {
        (Ok(()), Some(denial)) => Err(denial),
        _ => Ok(()),
    }
}

fn check_channels(patterns: &[Pattern], channels: Channels, args: &Args<'_>) -> Result<(), Denial> {
    let count = if channels == Channels::First { 2 } else { args.len() };
    let is_pattern = channels == Channels::Patterns;
    let denied =
        (1..count.min(args.len())).find(|index| !channel_is_among(patterns, args[*index], is_pattern));
    denied.map_or(Ok(()), |index| Err(Denial { reason: Reason::Channel, index }))
}

fn channel_is_among(patterns: &[Pattern], channel: &[u8], is_pattern: bool) -> bool {
    patterns.iter().any(|known| if is_pattern { known.text() == channel } else { known.matches(channel) })
}
