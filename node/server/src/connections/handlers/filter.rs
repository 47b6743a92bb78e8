//! The filters of CLIENT LIST and CLIENT KILL.

use std::collections::HashSet;

use commands::{Args, Error, error};
use resp::parse_integer;

use crate::client::connection::{Client, Role};
use crate::connections::handlers::describe;
use crate::core::Core;

/// The letters of the field `flags` in Valkey.
const FLAGS: &[u8] = b"OSMPxbtRBdcuAUreTIiEN";

type Test<'a> = Box<dyn Fn(&Client) -> bool + 'a>;

/// The conditions that a client must all meet.
pub struct Filter<'a> {
    /// With their names. That of an opposite begins with `not-`.
    tests: Vec<(String, Test<'a>)>,
    /// SKIPME, if it is given.
    pub(super) skips_caller: Option<bool>,
}

impl<'a> Filter<'a> {
    /// Parses the arguments after the subcommand. Most filters have an opposite that begins with `NOT-`. A client has
    /// only one value for most, so the last one that is given counts. All IDs count.
    pub fn parse(core: &'a Core, words: &[&'a [u8]]) -> Result<Filter<'a>, Error> {
        let args = Args::new(words);
        let (mut filter, mut at) = (Filter { tests: Vec::new(), skips_caller: None }, 2);
        let mut wanted_ids = HashSet::new();
        while at < args.len() {
            let word = String::from_utf8_lossy(args[at]).to_ascii_lowercase();
            let value = *words.get(at + 1).ok_or(error::SYNTAX)?;
            let (name, wanted) = word.strip_prefix("not-").map_or((&word[..], true), |name| (name, false));
            at += 2;
            let test: Test<'a> = match name {
                "skipme" if wanted && (args.is(at - 1, "yes") || args.is(at - 1, "no")) => {
                    filter.skips_caller = Some(args.is(at - 1, "yes"));
                    continue;
                }
                "id" => {
                    let ids: Vec<i64> = args[at - 1..].iter().map_while(|id| parse_integer(id)).collect();
                    if ids.iter().min().is_none_or(|id| *id < 1 && !args.is(1, "list")) {
                        return Err(Error::new(if args.is(1, "list") {
                            "ERR Invalid client ID"
                        } else {
                            "ERR client-id should be greater than 0"
                        }));
                    }
                    at += ids.len() - 1;
                    if wanted {
                        wanted_ids.extend(ids);
                        continue;
                    }
                    Box::new(move |client| ids.contains(&(client.id() as i64)))
                }
                "maxage" | "idle" if !wanted => return Err(error::SYNTAX),
                _ => test(core, name, value)?,
            };
            if wanted && !matches!(name, "flags" | "capa" | "maxage" | "idle") {
                filter.tests.retain(|(earlier, _)| *earlier != word);
            }
            filter.tests.push((word, Box::new(move |client| test(client) == wanted)));
        }
        if !wanted_ids.is_empty() {
            filter
                .tests
                .push(("id".to_owned(), Box::new(move |client| wanted_ids.contains(&(client.id() as i64)))));
        }
        Ok(filter)
    }

    /// Whether `client` meets the conditions. A closed connection, which stays in the list until io_uring has released
    /// it, never does.
    pub fn matches(&self, client: &Client) -> bool {
        !client.is_closed() && self.tests.iter().all(|(_, test)| test(client))
    }
}

/// The filter `name`, which has one value.
fn test<'a>(core: &'a Core, name: &str, value: &'a [u8]) -> Result<Test<'a>, Error> {
    let shown = String::from_utf8_lossy(value);
    let number = |name: &str| {
        parse_integer(value)
            .ok_or_else(|| Error::text(format!("ERR {name} is not an integer or out of range")))
    };
    let consists_of = move |letters: &[u8]| value.iter().all(|letter| letters.contains(letter));
    Ok(match name {
        "addr" => Box::new(move |client| client.peer().as_bytes() == value),
        "laddr" => Box::new(move |client| client.local().as_bytes() == value),
        "ip" => Box::new(move |client| {
            client
                .peer()
                .rsplit_once(':')
                .is_some_and(|(ip, _)| ip.trim_matches(['[', ']']).as_bytes() == value)
        }),
        "name" => Box::new(move |client| client.name() == value),
        "lib-name" => Box::new(move |client| client.lib_name() == value),
        "lib-ver" => Box::new(move |client| client.lib_version() == value),
        "user" if core.access.users().get(value).is_some() => {
            Box::new(move |client| client.user().name() == value)
        }
        "user" => return Err(Error::text(format!("ERR No such user '{shown}'"))),
        "flags" if consists_of(FLAGS) => {
            Box::new(move |client| consists_of(describe::flags(core, client).as_bytes()))
        }
        "capa" if consists_of(b"r") => Box::new(move |client| client.takes_redirects() || value.is_empty()),
        "flags" | "capa" => {
            return Err(Error::text(format!("ERR Unknown {name} found in the provided filter: {shown}")));
        }
        "db" => {
            let db = number("DB")?;
            Box::new(move |client| i64::from(client.db()) == db)
        }
        "maxage" | "idle" => {
            let seconds = u64::try_from(number(name)?).ok().filter(|seconds| *seconds > 0);
            let seconds =
                seconds.ok_or_else(|| Error::text(format!("ERR {name} should be greater than 0")))?;
            let (until_ms, is_idle) =
                (core.env.steady_ms().saturating_sub(seconds.saturating_mul(1000)), name == "idle");
            Box::new(move |client| {
                until_ms >= if is_idle { client.idle_since_ms() } else { client.created_ms() }
            })
        }
        "type" => match &value.to_ascii_lowercase()[..] {
            b"normal" => Box::new(|client| !client.is_subscriber() && client.role() == Role::Client),
            b"pubsub" => Box::new(|client| client.is_subscriber()),
            b"master" | b"primary" => Box::new(|client| client.role() == Role::Master),
            b"replica" | b"slave" => Box::new(|client| client.role() == Role::Replica),
            _ => return Err(Error::text(format!("ERR Unknown client type '{shown}'"))),
        },
        _ => return Err(error::SYNTAX),
    })
}
