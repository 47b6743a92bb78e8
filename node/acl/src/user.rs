//! A user with a name, passwords and selectors. It is immutable; applying rules creates a new one.

use std::num::NonZeroU32;

use commands::Args;
use commands::table::CommandRef;

use crate::check::{Denial, Reason};
use crate::password::Password;
use crate::pattern::{Pattern, READ};
use crate::rule::{RuleError, SetError, join_selectors};
use crate::selector::{Defaults, Selector};

/// The ID of a user. It stays the same when rules change, and is not reused after the user is deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UserId(NonZeroU32);

impl UserId {
    /// The default user.
    pub const DEFAULT: UserId = UserId(NonZeroU32::MIN);

    /// Creates an ID from its number; `None` for 0.
    pub fn new(number: u32) -> Option<UserId> {
        NonZeroU32::new(number).map(UserId)
    }

    /// The number of the ID.
    pub fn number(self) -> u32 {
        self.0.get()
    }
}

/// A user.
#[derive(Debug, Clone)]
pub struct User {
    id: UserId,
    name: Box<[u8]>,
    enabled: bool,
    no_password: bool,
    checks_payload: bool,
    passwords: Vec<Password>,
    own: Selector,
    additional: Vec<Selector>,
    /// Whether everything is allowed, computed once so that no checks are needed.
    allows_everything: bool,
}

impl User {
    /// Creates a disabled user without permissions.
    pub fn new(id: UserId, name: &[u8], defaults: Defaults) -> User {
        User {
            id,
            name: name.into(),
            enabled: false,
            no_password: false,
            checks_payload: true,
            passwords: Vec::new(),
            own: Selector::new(defaults),
            additional: Vec::new(),
            allows_everything: false,
        }
    }

    /// Applies `rules` and returns the resulting user, or an error for the first invalid rule.
    pub fn with_rules(&self, words: &[&[u8]], defaults: Defaults) -> Result<User, SetError> {
        let mut user = self.clone();
        for rule in join_selectors(words)? {
            user.apply(&rule, defaults).map_err(|error| SetError::Rule(rule, error))?;
        }
        let allows_everything = user.selectors().any(Selector::allows_everything);
        Ok(User { allows_everything, ..user })
    }

    /// Applies one rule.
    pub(crate) fn apply(&mut self, rule: &[u8], defaults: Defaults) -> Result<(), RuleError> {
        match rule.to_ascii_lowercase().as_slice() {
            b"" => {}
            b"on" => self.enabled = true,
            b"off" => self.enabled = false,
            b"sanitize-payload" => self.checks_payload = true,
            b"skip-sanitize-payload" => self.checks_payload = false,
            b"nopass" => (self.no_password, self.passwords) = (true, Vec::new()),
            b"resetpass" => (self.no_password, self.passwords) = (false, Vec::new()),
            b"clearselectors" => self.additional.clear(),
            b"reset" => *self = User::new(self.id, &self.name, defaults),
            [b'>', ..] => self.add_password(Password::of(&rule[1..])),
            [b'#', ..] => self.add_password(Password::from_hex(&rule[1..]).ok_or(RuleError::BadHash)?),
            [b'<', ..] => self.remove_password(Password::of(&rule[1..]))?,
            [b'!', ..] => self.remove_password(Password::from_hex(&rule[1..]).ok_or(RuleError::BadHash)?)?,
            [b'(', .., b')'] => self.additional.push(Selector::parse(rule, defaults)?),
            _ => self.own.apply(rule)?,
        }
        Ok(())
    }

    fn add_password(&mut self, password: Password) {
        if !self.passwords.contains(&password) {
            self.passwords.push(password);
        }
        self.no_password = false;
    }

    fn remove_password(&mut self, password: Password) -> Result<(), RuleError> {
        let at = self.passwords.iter().position(|known| *known == password);
        self.passwords.remove(at.ok_or(RuleError::NoSuchPassword)?);
        Ok(())
    }

    /// The user's ID.
    pub fn id(&self) -> UserId {
        self.id
    }

    /// The user's name.
    pub fn name(&self) -> &[u8] {
        &self.name
    }

    /// Whether the user may log in.
    pub fn is_enabled(&self) -> bool {
        self.enabled
    }

    /// Whether any password is accepted.
    pub fn needs_no_password(&self) -> bool {
        self.no_password
    }

    /// Whether the payloads of this user's RESTORE commands are checked completely with `sanitize-dump-payload
    /// clients`.
    pub fn checks_payload(&self) -> bool {
        self.checks_payload
    }

    /// Whether everything is allowed, so that no checks are needed.
    pub fn allows_everything(&self) -> bool {
        self.allows_everything
    }

    /// Whether the user may log in with this password.
    pub fn accepts(&self, password: &[u8]) -> bool {
        self.accepts_hash(&Password::of(password))
    }

    /// The same for the hash of a password.
    pub fn accepts_hash(&self, given: &Password) -> bool {
        self.enabled && (self.no_password || self.passwords.iter().any(|known| known.matches(given)))
    }

    /// The selector with the user's own rules.
    pub fn own_selector(&self) -> &Selector {
        &self.own
    }

    /// The additional selectors, which are written in parentheses.
    pub fn further_selectors(&self) -> &[Selector] {
        &self.additional
    }

    pub(crate) fn selectors(&self) -> impl Iterator<Item = &Selector> {
        std::iter::once(&self.own).chain(&self.additional)
    }

    /// [`User::check_in`] for database 0.
    pub fn check(&self, found: &CommandRef, args: &Args<'_>) -> Result<(), Denial> {
        self.check_in(0, found, args)
    }

    /// Checks whether the user may run a command with these arguments while `database` is selected. This includes the
    /// databases that SELECT, MOVE, COPY and SWAPDB name.
    pub fn check_in(&self, database: u32, found: &CommandRef, args: &Args<'_>) -> Result<(), Denial> {
        let mut worst = Denial { reason: Reason::Command, index: 0 };
        for selector in self.selectors() {
            match selector.check(database, found, args) {
                Ok(()) => return Ok(()),
                Err(denial) => worst = worst.max(denial),
            }
        }
        Err(worst)
    }

    /// Whether a command may read keys that it does not name (BY and GET of SORT), and the user may not read every key with it.
    #[inline]
    pub fn denies_patterns(&self, database: u32, found: &CommandRef, args: &Args<'_>) -> bool {
        let allows =
            |selector: &Selector| selector.check(database, found, args).is_ok() && selector.reads_every_key();
        found.reads_unnamed_keys() && !self.selectors().any(allows)
    }

    /// The patterns of the keys of database 0 that the user may read, if a command finds them by itself.
    pub fn readable_patterns(&self, found: &CommandRef, args: &Args<'_>) -> Vec<Vec<u8>> {
        let selectors = self.selectors().filter(|selector| selector.check(0, found, args).is_ok());
        selectors.flat_map(|selector| selector.key_patterns(READ)).collect()
    }

    /// Whether the user may use a channel. If it is a pattern, the user must have exactly the same pattern.
    pub fn allows_channel(&self, channel: &[u8], is_pattern: bool) -> bool {
        self.selectors().any(|selector| selector.allows_channel(channel, is_pattern))
    }

    /// Whether this user may use all channels that `before` may use.
    pub fn allows_channels_of(&self, before: &User) -> bool {
        let mine: Option<Vec<&Pattern>> = self.channel_patterns();
        let theirs = before.channel_patterns();
        match (mine, theirs) {
            (None, _) => true,
            (Some(_), None) => false,
            (Some(mine), Some(theirs)) => theirs.iter().all(|pattern| mine.contains(pattern)),
        }
    }

    /// The channel patterns of all selectors; `None` if all channels are allowed.
    fn channel_patterns(&self) -> Option<Vec<&Pattern>> {
        let each: Option<Vec<&[Pattern]>> = self.selectors().map(Selector::channel_patterns).collect();
        Some(each?.into_iter().flatten().collect())
    }

    /// The flags, as in ACL GETUSER.
    pub fn flags(&self) -> impl Iterator<Item = &'static str> {
        let flags = [
            Some(if self.enabled { "on" } else { "off" }),
            self.no_password.then_some("nopass"),
            Some(if self.checks_payload { "sanitize-payload" } else { "skip-sanitize-payload" }),
        ];
        flags.into_iter().flatten()
    }

    /// The hashes of the passwords.
    pub fn password_hashes(&self) -> impl ExactSizeIterator<Item = String> {
        self.passwords.iter().map(|password| password.to_hex())
    }

    /// The line from which the user can be created again: `user NAME RULES`.
    pub fn describe(&self) -> Vec<u8> {
        let mut line = [b"user ", &self.name[..]].concat();
        let flags = self.flags().map(str::to_owned);
        let hashes = self.password_hashes().map(|hash| format!("#{hash}"));
        for word in flags.chain(hashes) {
            line.push(b' ');
            line.extend_from_slice(word.as_bytes());
        }
        line.push(b' ');
        line.extend_from_slice(&self.own.describe());
        for selector in &self.additional {
            // The words are quoted as in a configuration line. A word that ends with `)` must be quoted, because it
            // would end the selector.
            let words = selector.describe();
            let words = words.split(|byte| *byte == b' ').map(|word| match word {
                [.., b')'] => resp::quote(word),
                _ => resp::word(word),
            });
            line.extend_from_slice(b" (");
            line.extend_from_slice(&words.collect::<Vec<_>>().join(&b' '));
            line.push(b')');
        }
        line
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Creates a user with these rules.
    fn user(rules: &str) -> Result<User, String> {
        let words: Vec<&[u8]> = rules.split(' ').map(str::as_bytes).collect();
        User::new(UserId::DEFAULT, b"u", Defaults::default())
            .with_rules(&words, Defaults::default())
            .map_err(|e| e.to_string())
    }

    /// Returns `ok`, or the argument that was denied.
    fn check(user: &User, line: &str) -> String {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let args = Args::new(&words);
        match user.check(&CommandRef::resolve(&args).unwrap(), &args) {
            Ok(()) => "ok".to_owned(),
            Err(Denial { reason: Reason::Command, .. }) => "command".to_owned(),
            Err(denial) => String::from_utf8_lossy(args[denial.index]).into_owned(),
        }
    }

    #[test]
    fn lines_make_their_users_again() {
        let hash = "9f86d081884c7d659a2feaa0c55ad015a3bf4f1b2b0b822cd15d6c15b0f00a08";
        for (rules, line) in [
            ("reset", "off sanitize-payload resetchannels -@all".to_owned()),
            ("on nopass ~* &* +@all", "on nopass sanitize-payload ~* &* +@all".to_owned()),
            (
                "on >test skip-sanitize-payload allkeys +get",
                format!("on skip-sanitize-payload #{hash} ~* resetchannels -@all +get"),
            ),
            (
                "%R~a %W~b %RW~c ~d* %R~e %W~e &x (+@set ~s) ()",
                "off sanitize-payload %R~a %W~b ~c ~d* ~e resetchannels &x -@all (~s resetchannels -@all +@set) \
                 (resetchannels -@all)"
                    .to_owned(),
            ),
        ] {
            let made = user(rules).unwrap();
            let text = String::from_utf8(made.describe()).unwrap();
            assert_eq!(text, format!("user u {line}"));
            let again = user(text.strip_prefix("user u ").unwrap()).unwrap();
            assert_eq!(again.describe(), made.describe());
        }
    }

    #[test]
    fn rules_that_do_not_hold() {
        let error = |rules| user(rules).unwrap_err();
        assert_eq!(error("%~"), "Error in ACL SETUSER modifier '%~': Syntax error");
        assert!(error("~* ~a").contains("'~a': Adding a pattern after the *"));
        assert!(error("&* &a").contains("resetchannels"));
        assert!(error("<pw").ends_with("The password you are trying to remove from the user does not exist"));
        assert!(error("#12").contains("exactly 64 characters"));
        assert!(error("(this-is-invalid)").contains("'(this-is-invalid)': Syntax error"));
        assert!(error("(&* &fail)").contains("'(&* &fail)': Adding a pattern after the *"));
        assert!(error(")").contains("Syntax error") && error("%RR~a").contains("Syntax error"));
    }

    #[test]
    fn passwords() {
        let with = user("on >a >b").unwrap();
        assert!(with.accepts(b"a") && with.accepts(b"b") && !with.accepts(b"c"));
        let without = with.with_rules(&[b"<a"], Defaults::default()).unwrap();
        assert!(!without.accepts(b"a") && without.accepts(b"b") && with.accepts(b"a"));
        assert!(user("on nopass").unwrap().accepts(b"anything") && !user("nopass").unwrap().accepts(b""));
        assert!(!user("on nopass >a").unwrap().accepts(b"b"));
    }

    #[test]
    fn keys_by_what_is_done_with_them() {
        let split = user("+@all %R~r* %W~w* ~rw*").unwrap();
        for line in ["get r1", "lpush w1 x", "copy r1 w1", "exists w1", "set rw x get", "set w1 x", "ping"] {
            assert_eq!(check(&split, line), "ok", "{line}");
        }
        assert_eq!(check(&split, "get w1"), "w1");
        assert_eq!(check(&split, "copy w1 r1"), "w1");
        assert_eq!(check(&split, "set w1 x get"), "w1");
        assert_eq!(check(&split, "exists n"), "n");
        assert_eq!(check(&split, "sort r1 store r2"), "r2");
        assert_eq!(check(&split, "sort r1 by store rw store r2"), "r2");
        assert_eq!(check(&split, "bitfield w1 get u4 0"), "w1");
        assert_eq!(check(&split, "zunion 3 a b"), "ok", "the command itself refuses it");
    }

    #[test]
    fn one_selector_must_allow_all() {
        let two = user("+mget ~key (+mget ~key ~other) (+set %W~*)").unwrap();
        assert_eq!(check(&two, "mget key other"), "ok");
        assert_eq!(check(&two, "mget other some"), "some");
        assert_eq!(check(&two, "mget key other some"), "some");
        assert_eq!(check(&two, "get key"), "command");
        assert_eq!(check(&two, "set x y"), "ok");
        assert_eq!(check(&two, "set x y get"), "x");
        assert!(!two.allows_everything() && user("(+@all ~* &*)").unwrap().allows_everything());
    }

    #[test]
    fn databases() {
        let some = user("+@all ~* db=2,0 (+get ~* db=1)").unwrap();
        for line in ["get a", "select 2", "select x", "move a 2", "copy 1 1 db 2", "swapdb 0 2", "flushdb"] {
            assert_eq!(check(&some, line), "ok", "{line}");
        }
        for line in ["select 1", "move a 1", "copy a b db 2 db 1", "swapdb 0 1"] {
            assert_eq!(check(&some, line), "1", "{line}");
        }
        assert_eq!(check(&some, "flushall"), "flushall");

        assert!(some.describe().ends_with(b"db=0,2 +@all (~* resetchannels db=1 -@all +get)"));

        let none = user("+@all ~* &* resetdbs").unwrap();
        assert_eq!(["get a", "dbsize", "ping"].map(|line| check(&none, line)), ["get", "dbsize", "ok"]);
        assert!(none.describe().ends_with(b"&* resetdbs +@all") && !none.allows_everything());
        assert!(user("+@all ~* &* db=1 alldbs").unwrap().allows_everything());
        assert!(user("db=1,").unwrap_err().ends_with("Syntax error"));
        assert!(user("db=-1").unwrap_err().ends_with("out of range"));
    }

    #[test]
    fn an_open_quote_in_a_selector_is_text() {
        assert_eq!(check(&user("(~\"a +get)").unwrap(), "get \"a"), "ok");
    }

    #[test]
    fn channels() {
        let old = user("&foo:1 &bar:*").unwrap();
        assert!(old.allows_channel(b"bar:2", false) && old.allows_channel(b"bar:*", true));
        assert!(!old.allows_channel(b"bar:2", true) && !old.allows_channel(b"zap", false));
        assert!(user("&bar:* (&foo:1) &more").unwrap().allows_channels_of(&old));
        assert!(user("&*").unwrap().allows_channels_of(&old));
        assert!(!user("&bar:*").unwrap().allows_channels_of(&old));
        assert!(!old.allows_channels_of(&user("&*").unwrap()));
    }
}
