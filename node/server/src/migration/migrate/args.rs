//! Parses the arguments of MIGRATE.
//!
//! ```text
//! MIGRATE host port key|"" db timeout [COPY] [REPLACE] [AUTH password | AUTH2 user password] [KEYS key ...]
//! ```

use std::time::Duration;

use base::{Slot, key_slot};
use bytes::Bytes;
use commands::{Args, Error, error};

/// Used when the client's timeout is zero or negative.
const DEFAULT_TIMEOUT_MS: u64 = 1000;

const KEY_AND_KEYS: Error =
    Error::new("ERR When using MIGRATE KEYS option, the key argument must be set to the empty string");

/// The arguments of a MIGRATE.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MigrateArgs {
    /// Host name or IP address of the target server.
    pub host: String,
    pub port: u16,
    /// The target database.
    pub db: i64,
    /// Longest wait for any single read or write.
    pub timeout: Duration,
    /// COPY: do not delete the keys on this node.
    pub copy: bool,
    /// REPLACE: overwrite existing keys on the target.
    pub replace: bool,
    /// The arguments of AUTH or AUTH2; empty without them.
    pub auth: Vec<Bytes>,
    pub keys: Vec<Bytes>,
    /// The slot of the keys.
    pub slot: Slot,
}

impl MigrateArgs {
    /// Parses the arguments; the first one is the command's name.
    ///
    /// # Errors
    /// The same as in Redis.
    pub fn read(args: &Args<'_>) -> Result<MigrateArgs, Error> {
        let (mut copy, mut replace, mut auth, mut at) = (false, false, Vec::new(), 6);
        let mut keys = vec![args.to_bytes(3)];
        while at < args.len() {
            let remaining = args.len() - 1 - at;
            let take = |count: usize| (at + 1..=at + count).map(|i| args.to_bytes(i)).collect();
            match () {
                () if args.is(at, "copy") => copy = true,
                () if args.is(at, "replace") => replace = true,
                () if args.is(at, "auth") && remaining >= 1 => {
                    auth = take(1);
                    at += 1;
                }
                () if args.is(at, "auth2") && remaining >= 2 => {
                    auth = take(2);
                    at += 2;
                }
                () if args.is(at, "keys") && !args[3].is_empty() => return Err(KEY_AND_KEYS),
                () if args.is(at, "keys") => {
                    keys = take(remaining);
                    break;
                }
                () => return Err(error::SYNTAX),
            }
            at += 1;
        }
        let (timeout, db) = (args.integer(5)?, args.integer(4)?);
        let timeout = u64::try_from(timeout).ok().filter(|ms| *ms > 0).unwrap_or(DEFAULT_TIMEOUT_MS);
        let port = std::str::from_utf8(args[2]).ok().and_then(|text| text.parse().ok()).unwrap_or(0);
        Ok(MigrateArgs {
            host: String::from_utf8_lossy(args[1]).into_owned(),
            port,
            db,
            timeout: Duration::from_millis(timeout),
            copy,
            replace,
            auth,
            slot: keys.first().map_or(Slot::ZERO, |key| key_slot(key)),
            keys,
        })
    }
}

#[cfg(test)]
mod tests {
    use base::Random;
    use commands::table::CommandRef;

    use super::*;

    fn read(line: &str) -> Result<MigrateArgs, String> {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        MigrateArgs::read(&Args::new(&words)).map_err(|error| error.to_string())
    }

    #[test]
    fn the_row_declares_the_keys_that_are_read() {
        let (mut random, mut requests) = (Random::new(1), 0);
        let word = |random: &mut Random| -> &'static [u8] {
            let words: [&[u8]; 7] = [b"", b"a", b"keys", b"copy", b"replace", b"auth", b"auth2"];
            words[random.below(7) as usize]
        };
        for _ in 0..20_000 {
            let mut words: Vec<&[u8]> = vec![b"migrate", b"h", b"1", word(&mut random), b"0", b"5"];
            (0..random.below(7)).for_each(|_| words.push(word(&mut random)));
            let args = Args::new(&words);
            let Ok(read) = MigrateArgs::read(&args) else { continue };
            let (command, mut declared) = (CommandRef::resolve(&args).unwrap(), Vec::new());
            command.each_key(&args, &mut |i| declared.push(args.to_bytes(i))).unwrap();
            assert_eq!(declared, read.keys, "{}", words.join(&b' ').escape_ascii());
            requests += 1;
        }
        assert!(requests > 1000);
    }

    #[test]
    fn words_are_read() {
        let one = read("migrate ::1 7000 k 0 -1").unwrap();
        assert_eq!((one.host.as_str(), one.port, one.keys.len()), ("::1", 7000, 1));
        assert_eq!((one.timeout, one.slot), (Duration::from_secs(1), key_slot(b"k")));
        let many = read("migrate h 1  0 5 COPY auth2 keys copy replace keys {a}1 {a}2").unwrap();
        assert!(many.copy && many.replace);
        assert_eq!((many.auth.len(), many.keys.len(), many.slot), (2, 2, key_slot(b"a")));
        assert_eq!(read("migrate h 1 k 0 5 keys a"), Err(KEY_AND_KEYS.to_string()));
        assert_eq!(read("migrate h 1 k 0 x"), Err(error::NOT_INTEGER.to_string()));
        for line in ["migrate h 1 k 0 5 auth", "migrate h 1 k 0 5 auth2 u", "migrate h 1 k 0 5 what"] {
            assert_eq!(read(line), Err(error::SYNTAX.to_string()), "{line}");
        }
    }
}
