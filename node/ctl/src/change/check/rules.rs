//! What a change must not break. A rule objects only to what the change makes worse, so that it never prevents a repair.

use std::collections::{BTreeMap, BTreeSet};

use super::Finding::{self, Warning};
use super::{Process, Situation};
use crate::console::{counted, some_of};
use crate::survey::{Info, is_loopback};

pub const MEMORY: &str = "memory";

type Rule = fn(&Situation) -> Vec<Finding>;

/// With their names in JSON.
pub const ALL: [(&str, Rule); 10] = [
    ("stranded_replicas", stranded_replicas),
    ("plain_clients", plain_clients),
    ("databases", databases),
    ("search", search),
    (MEMORY, memory),
    ("settings", settings),
    ("definitions", definitions),
    ("replication", replication),
    ("loopback", loopback),
    ("health", health),
];

const USE_GROUP: &str = "To keep one server with failover, start the new machines with 'cluster-layout replicated' and add \
    them, or use 'replicaof' and Sentinel.";

const USE_SENTINEL: &str = "Start a new machine with 'replicaof' and the master's ingress. Before you stop the master, move \
    its role with SENTINEL FAILOVER, or with FAILOVER and REPLICAOF if there is no Sentinel.";

fn risk(what: String, way: &str) -> Finding {
    Finding::Risk(what, way.to_owned())
}

impl Process<'_> {
    fn number(&self, setting: &str) -> u64 {
        self.setup.setting(setting).parse().unwrap_or(0)
    }

    fn is_on(&self, setting: &str) -> bool {
        self.setup.setting(setting) == "yes"
    }

    fn has_ingress(&self) -> bool {
        self.sum("ringmaster_ingress_port") > 0
            || self.is_on("ingress-standalone") && !self.setup.setting("unixsocket").is_empty()
    }

    fn is_standalone(&self) -> bool {
        self.has_ingress() && self.is_on("ingress-standalone")
    }
}

impl Situation<'_> {
    /// The process that had all slots, if it does not keep them.
    fn former_whole(&self) -> Option<&Process<'_>> {
        self.processes.iter().find(|it| it.before.serves_all() && !it.after.serves_all())
    }

    fn whole(&self) -> Option<&Process<'_>> {
        self.processes.iter().find(|it| it.after.serves_all())
    }

    /// Each process whose data or clients go to another, with that one.
    fn transfers(&self) -> Vec<(&Process<'_>, &Process<'_>)> {
        let mut pairs = Vec::new();
        for to in self.processes.iter().filter(|it| !it.leaves && !it.after.copies.is_empty()) {
            let gained = to.after.gained(&to.before);
            // After an interruption, the slots of a machine that leaves may be anywhere.
            let gives = |from: &&Process| {
                from.before.served.iter().any(|slot| to.is_new || gained.contains(slot))
                    || from.leaves && self.check.resumes
            };
            pairs.extend(self.processes.iter().filter(gives).map(|from| (from, to)));
        }
        pairs
    }

    /// The connections to the ingress of `process` that look like those of an application.
    fn ingress_clients(&self, process: &Process) -> usize {
        const OF_TOOLS: [&str; 13] = [
            "NULL", "acl", "auth", "client", "cluster", "command", "config", "hello", "info", "latency",
            "pubsub", "replconf", "slowlog",
        ];
        let ports = ["ingress-port", "ingress-tls-port"].map(|name| format!(":{}", process.number(name)));
        let is_application = |line: &&str| {
            let client = Info::of_pairs(line, ' ');
            let is_here = match client.text("flags").contains('U') {
                true => process.is_standalone(),
                false => ports.iter().any(|port| client.text("laddr").ends_with(port)),
            };
            let command = client.text("cmd").split('|').next().unwrap_or_default();
            is_here && !OF_TOOLS.contains(&command)
        };
        let lists =
            process.cores.iter().flat_map(|core| self.session.call(&core.line.address, &["CLIENT", "LIST"]));
        lists.map(|list| list.text().lines().filter(is_application).count()).sum()
    }
}

/// The stream of an ingress exists only while its process has all slots.
fn stranded_replicas(it: &Situation) -> Vec<Finding> {
    let fails_over = it.check.intent.is_restart && it.check.intent.is_for_group;
    let is_replaced =
        |old: &&Process| fails_over || !old.after.serves_all() || it.processes.iter().any(|new| new.is_new);
    let Some(old) = it.processes.iter().find(|old| old.before.serves_all()).filter(is_replaced) else {
        return vec![];
    };
    let name = &old.name;
    let what = match &it.check.links {
        Err(why) => {
            let what = format!("The ingress of {name} cannot be asked for its replicas: {why}");
            return vec![risk(what, "Run the command on a host that reaches it.")];
        }
        Ok(links) if links.has_sentinels => {
            format!("Sentinel watches {name}, and would not follow this change.")
        }
        Ok(links) if !links.replicas.is_empty() => {
            let names = some_of(&Vec::from_iter(links.replicas.iter().map(ToString::to_string)));
            format!("The replicas of the ingress of {name} would be left behind: {names}.")
        }
        Ok(links) => match &links.master {
            Some(master) if !it.check.intent.is_for_group => {
                format!("{name} is a replica of {master}, and would lose it.")
            }
            _ if links.has_lost_replicas => {
                return vec![Warning(format!(
                    "The former replicas of the ingress of {name} will not follow this change."
                ))];
            }
            _ => return vec![],
        },
    };
    let way = "Stop the Sentinels and these replicas first. Their machines can join the group, with an empty directory.";
    vec![risk(what, if it.check.intent.is_for_group { way } else { USE_SENTINEL })]
}

fn plain_clients(it: &Situation) -> Vec<Finding> {
    let mut findings = Vec::new();
    let is_for_group = it.check.intent.is_for_group;
    for (old, new) in it.transfers().into_iter().filter(|(_, new)| is_for_group || new.after.serves_all()) {
        if old.before.serves_all()
            && (old.has_ingress() && !new.has_ingress() || old.is_standalone() && !new.is_standalone())
        {
            let what = format!("{} cannot serve the plain clients of {}.", new.name, old.name);
            findings.push(risk(what, "Start it with an ingress-port, and with the same ingress-standalone."));
        }
    }
    let Some(old) = it.former_whole().filter(|old| old.has_ingress() && !is_for_group && !it.is_done) else {
        return findings;
    };
    let (name, is_used) = (&old.name, it.ingress_clients(old) > 0);
    let moved = format!("Clients without cluster support will get MOVED on the ingress of {name}");
    findings.push(match it.whole() {
        None if is_used || old.is_standalone() => risk(format!("{moved}."), USE_GROUP),
        None => Warning(format!("{moved}.")),
        Some(new) if is_used && old.is_standalone() => risk(
            format!("{moved}, and some are connected."),
            &format!("Start {} with 'cluster-layout replicated', add it, point the clients at it, and remove {name}.", new.name),
        ),
        Some(new) => Warning(format!("{moved}. Point them at that of {} afterwards.", new.name)),
    });
    findings
}

fn databases(it: &Situation) -> Vec<Finding> {
    let last = it.check.usage.last_database;
    let lacks = |new: &&Process| {
        let is_one_server = new.has_ingress() && (it.whole().is_some() || it.check.intent.is_for_group);
        last >= new.number(if is_one_server { "databases" } else { "cluster-databases" }).max(1)
    };
    let was_usable = |old: &Process| old.before.serves_all() || last < old.number("cluster-databases");
    let receivers = it.transfers().into_iter().filter(|(old, _)| was_usable(old)).map(|(_, new)| new);
    let mut concerned = receivers.chain(it.former_whole().filter(|old| !old.after.served.is_empty()));
    Vec::from_iter(concerned.find(lacks).map(|new| {
        let what = format!("Database {last} has keys, which clients could not reach on {}.", new.name);
        risk(what, &format!("Raise databases, or cluster-databases for cluster clients. {USE_GROUP}"))
    }))
}

fn search(it: &Situation) -> Vec<Finding> {
    let describe = |process: &Process| {
        let mut indexes = Vec::from_iter(it.check.usage.indexes.iter().cloned());
        let is_worse = !process.after.served.is_empty()
            && (process.before.served.is_empty() || process.before.serves_all());
        let (what, way) = if is_worse && it.whole().is_none() && !process.cores[0].info.searches_cluster() {
            (
                "cannot search together with other machines, so these indexes would stop",
                "Upgrade it to this version of Ringmaster.",
            )
        } else if it.is_done && process.before.served.is_empty() && is_worse {
            let present = process.setup.index_names();
            indexes.retain(|name| !present.contains(name));
            (
                "lacks these search indexes",
                "All machines need this version, and the same cluster-secret or masterauth.",
            )
        } else {
            return None;
        };
        (!indexes.is_empty()).then(|| risk(format!("{} {what}: {}.", process.name, some_of(&indexes)), way))
    };
    let is_split = it.former_whole().is_some() && it.whole().is_none() && !it.check.usage.indexes.is_empty();
    let limit = "Searches will cover all machines, but will no longer work within transactions and scripts.";
    it.processes.iter().filter_map(describe).chain(is_split.then(|| Warning(limit.to_owned()))).collect()
}

fn memory(it: &Situation) -> Vec<Finding> {
    // A full cache fits into another of its size, and a process may briefly exceed its limit.
    let slack = |limit: u64| if it.check.usage.is_full_cache || it.is_done { limit / 10 } else { 0 };
    let grows = |new: &&Process| new.peak > new.used() || it.is_done && new.is_new;
    let exceeds = |new: &&Process| new.peak > new.limit().saturating_add(slack(new.limit()));
    let describe = |new: &Process| {
        let (limit, effect) = match (new.number("maxmemory"), new.setup.setting("maxmemory-policy")) {
            (0, _) => ("RAM", "be killed"),
            (_, "noeviction") => ("maxmemory", "refuse writes"),
            _ => ("maxmemory", "evict keys"),
        };
        let (name, needed, present) = (&new.name, new.peak.div_ceil(1 << 20), new.limit() >> 20);
        let what = format!(
            "{name} needs about {needed} MiB, and its {limit} is {present} MiB, so it would {effect}."
        );
        risk(what, "Raise the limit, delete keys, or use more machines.")
    };
    it.processes.iter().filter(grows).filter(exceeds).map(describe).collect()
}

/// Whether the data or the application is worse off in the second process, if the two differ in a directive.
type IsWeaker = fn(&Process, &Process) -> bool;

const SAFEGUARDS: [(&str, IsWeaker); 11] = [
    ("appendonly", |old, _| old.is_on("appendonly")),
    ("appendfsync", |old, new| {
        let rank = |it: &Process| {
            ["no", "everysec", "always"].iter().position(|when| *when == it.setup.setting("appendfsync"))
        };
        old.is_on("appendonly") && rank(new) < rank(old)
    }),
    ("save", |_, new| new.setup.setting("save").is_empty() && !new.is_on("appendonly")),
    ("synchronous-replication", |old, _| old.is_on("synchronous-replication")),
    ("min-replicas-to-write", |old, new| {
        new.number("min-replicas-to-write") < old.number("min-replicas-to-write")
    }),
    ("databases", |old, new| {
        old.has_ingress() && new.has_ingress() && new.number("databases") < old.number("databases")
    }),
    ("cluster-databases", |old, new| {
        new.number("cluster-databases").max(1) < old.number("cluster-databases")
    }),
    ("maxmemory-policy", |_, _| true),
    ("notify-keyspace-events", |old, _| !old.setup.setting("notify-keyspace-events").is_empty()),
    ("proto-max-bulk-len", |old, new| new.number("proto-max-bulk-len") < old.number("proto-max-bulk-len")),
    ("ingress-parallel-scripts", |old, new| old.has_ingress() && new.is_on("ingress-parallel-scripts")),
];

fn settings(it: &Situation) -> Vec<Finding> {
    let mut findings = BTreeMap::new();
    // A restart leaves all copies where they are, and may be meant to change a setting.
    for (old, new) in it.transfers().into_iter().filter(|_| !it.check.intent.is_restart) {
        for (name, is_weaker) in SAFEGUARDS {
            let [was, is] = [old, new].map(|process| process.setup.setting(name));
            let what =
                format!("{} has {name} '{is}', but the keys come from {} with '{was}'.", new.name, old.name);
            if was != is && is_weaker(old, new) {
                findings.insert((&new.name, name), risk(what, "Give both the same setting."));
            } else if was != is && new.is_new && !was.is_empty() && !is.is_empty() {
                findings.entry((&new.name, name)).or_insert(Warning(what));
            }
        }
    }
    findings.into_values().collect()
}

/// Users, function libraries and index definitions.
fn definitions(it: &Situation) -> Vec<Finding> {
    let mut pairs = it.transfers();
    if it.check.intent.is_restart && !it.is_done {
        let all = it.processes.iter().flat_map(|old| it.processes.iter().map(move |new| (old, new)));
        pairs.extend(all.filter(|(old, new)| !old.before.served.is_empty() && new.before.has_replicas()));
    }
    // A newcomer will have those of the first master.
    let model = it.processes.iter().find(|process| !process.before.served.is_empty());
    let mut lacking: BTreeMap<&String, BTreeSet<String>> = BTreeMap::new();
    for (old, new) in pairs {
        let setup = &model.filter(|_| new.is_new && !it.is_done).unwrap_or(new).setup;
        lacking.entry(&new.name).or_default().extend(old.setup.lacking_in(setup));
    }
    let describe = |(name, things): (_, BTreeSet<String>)| {
        let what = format!(
            "{name} would serve keys without {}, or with another version.",
            some_of(&Vec::from_iter(things))
        );
        risk(
            what,
            "'status' shows how the machines differ. Make them equal with the commands 'acl' and 'function'.",
        )
    };
    lacking.into_iter().filter(|(_, things)| !things.is_empty()).map(describe).collect()
}

fn replication(it: &Situation) -> Vec<Finding> {
    let mut findings = Vec::new();
    let staying = || it.processes.iter().filter(|process| !process.leaves);
    let needs_password = it.processes.iter().any(|process| !process.setup.setting("requirepass").is_empty());
    for process in staying().filter(|_| needs_password && !it.check.intent.is_for_group && !it.is_done) {
        let mut shares =
            it.check.intent.stages.iter().filter_map(|stage| stage.get(&process.cores[0].line.id));
        if shares.any(|share| share.has_replicas()) && process.setup.setting("masterauth").is_empty() {
            findings.push(risk(
                format!("The replicas on {} could not log in to their masters.", process.name),
                "Set masterauth.",
            ));
        }
    }
    let mut copies = vec![0; base::SLOT_COUNT];
    staying()
        .flat_map(|process| &process.after.copies)
        .flat_map(|slots| slots.iter())
        .for_each(|slot| copies[slot.index()] += 1);
    for process in
        staying().filter(|_| it.processes.iter().any(|other| other.leaves || other.after != other.before))
    {
        let needed = process.number("min-replicas-to-write");
        if it.processes.len() > 1 && process.after.served.iter().any(|slot| copies[slot.index()] <= needed) {
            let what = format!(
                "{} would refuse writes, because it requires {}.",
                process.name,
                counted(needed, "replica")
            );
            findings.push(risk(what, "Keep more replicas, or lower min-replicas-to-write."));
        }
    }
    findings
}

fn loopback(it: &Situation) -> Vec<Finding> {
    let is_named_so = |process: &Process| is_loopback(&process.cores[0].line.address.host);
    let is_alone = it.processes.iter().filter(|process| !process.is_new).count() == 1;
    let is_local = |process: &&Process| match process.setup.setting("cluster-announce-ip") {
        "" if it.is_done && !it.check.intent.is_for_group => {
            process.cores.iter().any(|core| core.announces_loopback)
        }
        // A process that is alone learns its address from the first other host, if it listens there.
        "" if is_alone && !process.is_new => {
            process.setup.setting("bind").split(' ').all(|ip| is_loopback(ip.trim_start_matches('-')))
        }
        "" => is_named_so(process) && (process.is_new || !it.check.intent.is_for_group),
        announced => is_loopback(announced),
    };
    let has_other_hosts =
        !it.processes.iter().all(is_named_so) && it.processes.iter().any(|process| process.is_new);
    let describe = |process: &Process| {
        let what =
            format!("{} would announce a loopback address, which other hosts cannot reach.", process.name);
        risk(what, "Name it by an address that they reach, and use that in bind and cluster-announce-ip.")
    };
    it.processes.iter().filter(|_| has_other_hosts).filter(is_local).map(describe).collect()
}

/// The health checks by which a machine cannot keep or serve what it gets.
fn health(it: &Situation) -> Vec<Finding> {
    let mut failing = BTreeSet::new();
    for (_, new) in it.transfers() {
        for (check, value) in new.cores.iter().flat_map(|core| core.info.with_prefix("health_")) {
            if ["save_blocks_writes", "aof_blocks_writes", "relay_fails"].contains(&check) {
                failing.insert(format!("{}: {}.", new.name, value.trim_start_matches("critical,")));
            }
        }
    }
    failing.into_iter().map(|what| risk(what, "Its log names the cause.")).collect()
}
