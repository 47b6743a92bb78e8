//! `--draft`: creates a workload file that resembles the traffic of a server. It uses the number of calls per command
//! (INFO commandstats), and the lengths of keys and values in a sample.
//!
//! The draft uses its own keys (`draft:...`) with a namespace for each type, so that it can be run on the same server.
//! The server does not know which keys are hot, so a comment in the file asks the user to set that.

use std::collections::BTreeMap;
use std::fmt::Write;

use crate::target::Target;
use client::{Admin, Value};

/// Number of keys sampled on each server.
const SAMPLE: usize = 1000;
/// Maximum number of elements that a preload writes to a key.
const ELEMENTS_MAX: u64 = 50;
/// Weights are written in ten-thousandths. Rarer commands are omitted.
const SHARES: f64 = 10_000.0;

/// For each type of key: its name, the command that writes one element, and the form of an element.
const TYPES: [(&str, &str, &str); 5] = [
    ("string", "SET __key__", "__data__"),
    ("hash", "HSET hash:__key__", "field:{i} __data__"),
    ("list", "RPUSH list:__key__", "__data__"),
    ("set", "SADD set:__key__", "member:{i}"),
    ("zset", "ZADD zset:__key__", "{i} member:{i}"),
];

/// For each command: its name, the type of its key, and its template. `{n}` is the typical number of elements.
const COMMANDS: [(&str, &str, &str); 70] = [
    ("get", "string", "GET __key__"),
    ("set", "string", "SET __key__ __data__"),
    ("setex", "string", "SETEX __key__ __ttl__ __data__"),
    ("setnx", "string", "SETNX __key__ __data__"),
    ("getset", "string", "GETSET __key__ __data__"),
    ("getex", "string", "GETEX __key__ EX __ttl__"),
    ("getdel", "string", "GETDEL __key__"),
    ("getrange", "string", "GETRANGE __key__ 0 31"),
    ("strlen", "string", "STRLEN __key__"),
    ("mget", "string", "MGET __key__"),
    ("mset", "string", "MSET __key__ __data__"),
    ("del", "string", "DEL __key__"),
    ("unlink", "string", "UNLINK __key__"),
    ("exists", "string", "EXISTS __key__"),
    ("expire", "string", "EXPIRE __key__ __ttl__"),
    ("pexpire", "string", "EXPIRE __key__ __ttl__"),
    ("persist", "string", "PERSIST __key__"),
    ("ttl", "string", "TTL __key__"),
    ("pttl", "string", "PTTL __key__"),
    ("type", "string", "TYPE __key__"),
    ("incr", "", "INCR counter:__key__"),
    ("incrby", "", "INCRBY counter:__key__ __rand:100__"),
    ("incrbyfloat", "", "INCRBYFLOAT counter:__key__ 0.5"),
    ("decr", "", "DECR counter:__key__"),
    ("decrby", "", "DECRBY counter:__key__ __rand:100__"),
    ("hget", "hash", "HGET hash:__key__ field:__rand:{n}__"),
    ("hmget", "hash", "HMGET hash:__key__ field:__rand:{n}__ field:__rand:{n}__"),
    ("hset", "hash", "HSET hash:__key__ field:__rand:{n}__ __data__"),
    ("hmset", "hash", "HMSET hash:__key__ field:__rand:{n}__ __data__"),
    ("hsetnx", "hash", "HSETNX hash:__key__ field:__rand:{n}__ __data__"),
    ("hgetall", "hash", "HGETALL hash:__key__"),
    ("hkeys", "hash", "HKEYS hash:__key__"),
    ("hvals", "hash", "HVALS hash:__key__"),
    ("hlen", "hash", "HLEN hash:__key__"),
    ("hexists", "hash", "HEXISTS hash:__key__ field:__rand:{n}__"),
    ("hdel", "hash", "HDEL hash:__key__ field:__rand:{n}__"),
    ("hincrby", "hash", "HINCRBY hash:__key__ count 1"),
    ("lpush", "list", "LPUSH list:__key__ __data__"),
    ("rpush", "list", "RPUSH list:__key__ __data__"),
    ("lpop", "list", "LPOP list:__key__"),
    ("rpop", "list", "RPOP list:__key__"),
    ("llen", "list", "LLEN list:__key__"),
    ("lindex", "list", "LINDEX list:__key__ __rand:{n}__"),
    ("lrange", "list", "LRANGE list:__key__ 0 {n}"),
    ("ltrim", "list", "LTRIM list:__key__ 0 {n}"),
    ("sadd", "set", "SADD set:__key__ member:__rand:{n}__"),
    ("srem", "set", "SREM set:__key__ member:__rand:{n}__"),
    ("sismember", "set", "SISMEMBER set:__key__ member:__rand:{n}__"),
    ("smembers", "set", "SMEMBERS set:__key__"),
    ("scard", "set", "SCARD set:__key__"),
    ("spop", "set", "SPOP set:__key__"),
    ("srandmember", "set", "SRANDMEMBER set:__key__"),
    ("zadd", "zset", "ZADD zset:__key__ __rand:1000000__ member:__rand:{n}__"),
    ("zincrby", "zset", "ZINCRBY zset:__key__ __rand:100__ member:__rand:{n}__"),
    ("zrem", "zset", "ZREM zset:__key__ member:__rand:{n}__"),
    ("zscore", "zset", "ZSCORE zset:__key__ member:__rand:{n}__"),
    ("zrank", "zset", "ZRANK zset:__key__ member:__rand:{n}__"),
    ("zrevrank", "zset", "ZREVRANK zset:__key__ member:__rand:{n}__"),
    ("zcard", "zset", "ZCARD zset:__key__"),
    ("zcount", "zset", "ZCOUNT zset:__key__ 0 500000"),
    ("zrange", "zset", "ZRANGE zset:__key__ 0 9 WITHSCORES"),
    ("zrevrange", "zset", "ZREVRANGE zset:__key__ 0 9 WITHSCORES"),
    ("zrangebyscore", "zset", "ZRANGEBYSCORE zset:__key__ 0 +inf LIMIT 0 10"),
    ("zrevrangebyscore", "zset", "ZREVRANGEBYSCORE zset:__key__ +inf 0 LIMIT 0 10"),
    ("xadd", "", "XADD stream:__key__ MAXLEN ~ 1000 * field __data__"),
    ("xlen", "", "XLEN stream:__key__"),
    ("xrange", "", "XRANGE stream:__key__ - + COUNT 10"),
    ("pfadd", "", "PFADD visitors:__key__ __number__"),
    ("publish", "", "PUBLISH draft:channel __data__"),
    ("ping", "", "PING"),
];

/// Administrative commands, which are ignored.
const QUIET: [&str; 12] = [
    "info", "command", "client", "config", "cluster", "scan", "monitor", "replconf", "psync", "hello",
    "auth", "select",
];

/// Statistics of a server's traffic.
#[derive(Debug, Default)]
struct TrafficStats {
    /// Number of calls by command.
    calls: BTreeMap<String, u64>,
    keys: u64,
    name_sizes: Vec<u64>,
    value_sizes: Vec<u64>,
    /// Number of elements of the sampled keys, by type. Strings are not included.
    elements: BTreeMap<String, Vec<u64>>,
}

/// Creates the text of a workload file.
pub fn draft(target: &Target) -> Result<String, String> {
    let mut known = TrafficStats::default();
    for node in target.map.masters() {
        let mut admin = target.admin(target.map.nodes[usize::from(node)])?;
        known.ask(&mut admin)?;
    }
    known.write(&target.server)
}

impl TrafficStats {
    fn ask(&mut self, admin: &mut Admin) -> Result<(), String> {
        let stats = admin.call(&["INFO", "commandstats"])?.text();
        for line in stats.lines().filter_map(|line| line.strip_prefix("cmdstat_")) {
            let Some((name, rest)) = line.split_once(":calls=") else { continue };
            let calls = rest.split(',').next().and_then(|calls| calls.parse::<u64>().ok()).unwrap_or(0);
            *self.calls.entry(name.split('|').next().unwrap_or(name).to_string()).or_default() += calls;
        }
        self.keys += u64::try_from(admin.call(&["DBSIZE"])?.integer()).unwrap_or(0);
        let (mut cursor, mut seen) = ("0".to_string(), 0);
        while seen < SAMPLE {
            let Value::Array(page) = admin.call(&["SCAN", &cursor, "COUNT", "200"])? else { break };
            let [next, keys] = &page[..] else { break };
            for key in keys.items() {
                let Value::Bulk(name) = key else { continue };
                self.look_at(admin, name)?;
                seen += 1;
            }
            cursor = next.text();
            if cursor == "0" {
                break;
            }
        }
        Ok(())
    }

    fn look_at(&mut self, admin: &mut Admin, name: &[u8]) -> Result<(), String> {
        self.name_sizes.push(name.len() as u64);
        let kind = admin.ask(&[b"TYPE", name])?.text();
        let length = match &kind[..] {
            "string" => "STRLEN",
            "hash" => "HLEN",
            "list" => "LLEN",
            "set" => "SCARD",
            "zset" => "ZCARD",
            _ => return Ok(()),
        };
        let length = u64::try_from(admin.ask(&[length.as_bytes(), name])?.integer()).unwrap_or(0);
        match &kind[..] {
            "string" => self.value_sizes.push(length),
            _ => self.elements.entry(kind).or_default().push(length),
        }
        Ok(())
    }

    fn write(&self, server: &str) -> Result<String, String> {
        let traffic = self.calls.iter().filter(|(name, _)| !QUIET.contains(&&name[..]));
        let all: u64 = traffic.clone().map(|(_, calls)| calls).sum();
        let share = |calls: u64| (calls as f64 / all.max(1) as f64 * SHARES).round() as u64;
        let (mut known, mut left_out) = (Vec::new(), Vec::new());
        for (name, &calls) in traffic.filter(|(_, calls)| share(**calls) > 0) {
            match COMMANDS.iter().find(|(command, ..)| command == name) {
                Some((_, kind, line)) => known.push((share(calls), *kind, *line)),
                None => left_out.push(format!("{name} {:.1}%", share(calls) as f64 / SHARES * 100.0)),
            }
        }
        if known.is_empty() {
            return Err("INFO commandstats has no commands to draft a workload from".into());
        }
        known.sort_by(|a, b| b.cmp(a));
        let types: Vec<_> =
            TYPES.iter().filter(|(kind, ..)| known.iter().any(|(_, of, _)| of == kind)).collect();
        let mut out = String::new();
        let keys = (self.keys / types.len().max(1) as u64).max(1);
        let mut line = |text: String| writeln!(out, "{text}").expect("writing to a string cannot fail");
        line(format!("# Drafted from the command statistics of {server} and a sample of its keys."));
        line(
            "# A server does not report which keys are popular. For a skewed load, try distribution = \"zipf:0.99\"."
                .into(),
        );
        if !left_out.is_empty() {
            line(format!("# Left out: {}", left_out.join(", ")));
        }
        line("about = \"drafted from a server's statistics\"".into());
        let preload = types.iter().map(|(kind, start, element)| {
            let number = if *kind == "string" { 1 } else { self.elements_of(kind).min(ELEMENTS_MAX) };
            let elements: Vec<String> = (0..number).map(|i| element.replace("{i}", &i.to_string())).collect();
            format!("    \"{start} {}\",\n", elements.join(" "))
        });
        line(format!("preload = [\n{}]\n\n[keys]", preload.collect::<String>()));
        line(format!("count = {keys}\nprefix = \"draft:\"\nsize = \"{}\"", sizes(&self.name_sizes, 16)));
        line(format!("distribution = \"uniform\"\n\n[values]\nsize = \"{}\"", sizes(&self.value_sizes, 64)));
        for (weight, kind, text) in known {
            let run = text.replace("{n}", &self.elements_of(kind).to_string());
            line(format!("\n[[commands]]\nweight = {weight}\nrun = \"{run}\""));
        }
        Ok(out)
    }

    /// The typical number of elements of a key of this type.
    fn elements_of(&self, kind: &str) -> u64 {
        let found = self.elements.get(kind).map_or(&[][..], |found| found);
        (found.iter().sum::<u64>() / found.len().max(1) as u64).max(1)
    }
}

/// Converts a sample to sizes with weights. Sizes between the same powers of two are combined into their mean.
fn sizes(sample: &[u64], without: u64) -> String {
    let mut groups: BTreeMap<u32, Vec<u64>> = BTreeMap::new();
    sample.iter().for_each(|size| groups.entry(size.max(&1).ilog2()).or_default().push(*size));
    let mean = |group: &Vec<u64>| group.iter().sum::<u64>() / group.len() as u64;
    match groups.len() {
        0 => without.to_string(),
        1 => groups.values().map(mean).next().unwrap_or(without).to_string(),
        _ => groups
            .values()
            .map(|group| format!("{}:{}", mean(group), group.len()))
            .collect::<Vec<_>>()
            .join(","),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workload::file::{Overrides, read};

    #[test]
    fn a_draft_is_a_workload() {
        let mut known = TrafficStats { keys: 3000, name_sizes: vec![10, 12, 40], ..TrafficStats::default() };
        for (name, ..) in COMMANDS {
            known.calls.insert(name.into(), 100);
        }
        known.calls.extend([("info".into(), 1_000_000), ("eval".into(), 7000), ("object".into(), 0)]);
        known.value_sizes = vec![100, 100, 5000, 0];
        known.elements.insert("hash".into(), vec![10, 20]);
        let text = known.write("redis 7").unwrap();
        let workload = read("draft", &text, &Overrides::default()).unwrap_or_else(|e| panic!("{e}\n{text}"));
        assert_eq!(workload.commands.len(), COMMANDS.len());
        assert_eq!((workload.keys.count(), workload.preload.len()), (600, 5));
        assert!(text.contains("# Left out: eval 50.0%") && !text.contains("info"), "{text}");
        assert!(
            text.contains("size = \"11:2,40:1\"") && text.contains("size = \"0:1,100:2,5000:1\""),
            "{text}"
        );
        assert!(text.contains("HGET hash:__key__ field:__rand:15__"), "{text}");
        assert!(TrafficStats::default().write("x").is_err());
    }
}
