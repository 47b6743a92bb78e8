//! `restore`: sends each key of a backup to its master. It replaces no key, so it can be run again at any point.
//!
//! A key marks a cluster whose data comes from an unfinished restore. It is written first and deleted last. Marks cover the
//! save after that, which must not have this key.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use base::{SLOT_COUNT, key_slot};
use client::{Admin, Value, encode_command};
use rdb::format::Family;
use store::{DbIndex, Entry};

use super::{Backup, library_name};
use crate::cli::Restore;
use crate::console::{Progress, counted, report, unchanged};
use crate::mark::{Mark, RESTORE};
use crate::snapshot::STEP_BYTES;
use crate::survey::{Address, Node, Session, Survey};
use crate::{Result, save};

/// Less than the shortest `timeout`.
const IDLE_MAX: Duration = Duration::from_millis(800);

pub const MARK: &str = "ringmaster-ctl:unfinished-restore";

/// The most commands in a batch. Their replies must fit into the buffers of a socket.
const BATCH: usize = 512;

/// The keys that are looked up to estimate how much of a backup is missing.
const SAMPLES: u64 = 10_000;

/// A connection to a master, or to an ingress for all of them.
struct Target {
    address: Address,
    admin: Admin,
    /// When that connection was last used, and in which database.
    used: (Instant, DbIndex),
    family: Family,
    /// The database after the commands in `unsent`.
    database: DbIndex,
    unsent: Vec<u8>,
    /// For each command in `unsent`, the beginning of its key.
    names: Vec<Vec<u8>>,
    /// Keys that it had already.
    kept: u64,
}

/// Whether a restore is running, or was interrupted.
pub fn is_restoring(session: &Session, survey: &Survey) -> bool {
    let owner =
        survey.owners().find(|node| node.answers() && node.line.slots.contains(key_slot(MARK.as_bytes())));
    owner.is_some_and(|node| session.call(&node.line.address, &["EXISTS", MARK]) == Ok(Value::Integer(1)))
        || RESTORE.is_set(session, survey)
}

pub fn restore(session: &mut Session, options: &Restore) -> Result<()> {
    let Restore { merge, force, dry_run, .. } = *options;
    let backup = Backup::open(&options.backup)?;
    let survey = session.survey()?;
    survey.check_coverage().map_err(unchanged)?;
    if let Some(master) = session.links(&survey).ok().and_then(|links| links.master) {
        return Err(unchanged(format!("This server is a replica. Restore into its master, {master}.")));
    }
    let unsaved = [Mark(&backup.id), RESTORE];
    let (mut targets, by_slot) = connect(session, &survey)?;
    let marked = by_slot[key_slot(MARK.as_bytes()).index()];
    let keys: u64 = survey.owners().map(|node| node.info.keys()).sum();
    let resumes = targets[marked].admin(session)?.call(&["GET", MARK])?.text() == backup.id
        || unsaved.iter().all(|it| it.is_set(session, &survey));
    if keys > 0 && !merge && !resumes {
        return Err(format!(
            "The cluster has {}. Nothing was changed. Empty it with FLUSHALL on each master, or use --merge, which adds only \
             the keys that it lacks.",
            counted(keys, "key")
        ));
    }
    let last = backup.summary.last_database.to_string();
    for target in targets.iter_mut().filter(|_| backup.summary.last_database > 0) {
        let lacks = |why| {
            format!(
                "The backup has keys in database {last}, which the cluster lacks ({why}). Nothing was changed."
            )
        };
        target.admin(session)?.call(&["SELECT", &last]).map_err(lacks)?;
        (target.database, target.used.1) = (backup.summary.last_database, backup.summary.last_database);
    }
    if let Some(why) =
        lack_of_memory(&missing_sizes(session, &backup, &mut targets, &by_slot, &survey)?, &survey)
    {
        // In an empty cluster, an attempt puts nothing at risk.
        if keys > 0 && merge && !force {
            return Err(unchanged(format!("{why} Raise maxmemory, or add --force.")));
        }
        say!("Warning: {why}");
    }
    report("keys", backup.summary.keys);
    if dry_run {
        say!("Plan: restore {}.", counted(backup.summary.keys, "key"));
        return backup.check_complete();
    }
    if resumes && survey.owners().any(|node| node.info.text("rdb_last_bgsave_status") == "err") {
        // Writes are refused until a save has succeeded.
        save::masters(session)?;
    }
    let mut run = || {
        targets[marked].call(session, &["SET", MARK, &backup.id])?;
        let gaps = define(session, &backup, &mut targets, merge)?;
        load(session, &backup, &mut targets, &by_slot)?;
        check_nothing_lost(&survey, &session.survey()?)?;
        unsaved.iter().for_each(|mark| mark.put(session, &survey, true));
        targets[marked].call(session, &["DEL", MARK]).map(|()| gaps)
    };
    let gaps = run()
        .map_err(|why| format!("{why}\nThe restore is incomplete. Run the same command again to go on."))?;
    save::masters(session).map_err(|why| {
        format!("{why}\nAll keys are restored, but a restart would lose them. Remove the cause, and run the same command again.")
    })?;
    unsaved.iter().rev().for_each(|mark| mark.put(session, &survey, false));
    let kept: u64 = targets.iter().map(|target| target.kept).sum();
    report("restored", backup.summary.keys - kept);
    let rest = if kept > 0 { format!(", and {kept} were there already") } else { String::new() };
    let restored = counted(backup.summary.keys - kept, "key");
    if !gaps.is_empty() {
        let gaps = Vec::from_iter(gaps).join("\n");
        return Err(format!(
            "Restored {restored}{rest}, but not these:\n{gaps}\nRemove the cause, and run it again with --merge."
        ));
    }
    say!("Done: restored {restored}{rest}.");
    backup.check_complete()
}

/// Names a process that has no room for these further bytes in each slot.
fn lack_of_memory(sizes: &[u64], survey: &Survey) -> Option<String> {
    survey.processes().into_iter().find_map(|process| {
        let cores = || process.nodes.iter().map(|node| &survey.nodes[*node]);
        let masters =
            cores().flat_map(|core| survey.master_of(&core.line.id)).filter(|_| cores().any(Node::has_slots));
        let added: u64 =
            masters.flat_map(|master| master.line.slots.iter()).map(|slot| sizes[slot.index()]).sum();
        let needed = added + cores().map(|core| core.info.number("used_memory")).sum::<u64>();
        let (name, limit) = (&process.name, cores().next()?.info.memory_limit());
        (added > 0 && needed > limit).then(|| {
            format!(
                "{name} needs about {} MiB, and its limit is {} MiB.",
                needed.div_ceil(1 << 20),
                limit >> 20
            )
        })
    })
}

/// The memory of the keys of `backup` by slot. If they do not all fit, those that exist already are left out.
fn missing_sizes(
    session: &Session,
    backup: &Backup,
    targets: &mut [Target],
    by_slot: &[usize],
    survey: &Survey,
) -> Result<Vec<u64>> {
    if lack_of_memory(&backup.sizes, survey).is_none() || survey.owners().all(|node| node.info.keys() == 0) {
        return Ok(backup.sizes.clone());
    }
    let mut sizes = vec![0; SLOT_COUNT];
    let (step, mut unasked) = (backup.sizes.iter().sum::<u64>() / SAMPLES, 0);
    backup.read(|database, entry| {
        // Each key that is looked up stands for the bytes since the last one.
        unasked += entry.memory_usage() as u64;
        if unasked > step {
            let (slot, bytes) = (key_slot(entry.key()).index(), std::mem::take(&mut unasked));
            let target = &mut targets[by_slot[slot]];
            target.select(database);
            target.flush(session)?;
            sizes[slot] +=
                if target.admin.ask(&[b"EXISTS", entry.key()])?.integer() == 0 { bytes } else { 0 };
        }
        Ok(())
    })?;
    Ok(sizes)
}

/// The targets, and the index of that of each slot.
fn connect(session: &Session, survey: &Survey) -> Result<(Vec<Target>, Vec<usize>)> {
    let target = |node: &Node, address: &Address| -> Result<Target> {
        let is_redis =
            ["ringmaster_version", "valkey_version"].iter().all(|name| node.info.text(name).is_empty());
        let (admin, family) = (
            session.connect(address, session.patience)?,
            if is_redis { Family::Redis } else { Family::Valkey },
        );
        Ok(Target {
            address: address.clone(),
            admin,
            used: (Instant::now(), 0),
            family,
            database: 0,
            unsent: Vec::new(),
            names: Vec::new(),
            kept: 0,
        })
    };
    let mut by_slot = vec![0; SLOT_COUNT];
    // It has all databases.
    if let Some(Ok(ingress)) =
        survey.owners().next().zip(session.whole_ingress(survey)).map(|(node, it)| target(node, &it))
    {
        return Ok((vec![ingress], by_slot));
    }
    for (index, node) in survey.owners().enumerate() {
        node.line.slots.iter().for_each(|slot| by_slot[slot.index()] = index);
    }
    Ok((survey.owners().map(|node| target(node, &node.line.address)).collect::<Result<_>>()?, by_slot))
}

/// Creates the function libraries and the search indexes. Returns a line for each that the cluster does not get.
fn define(
    session: &Session,
    backup: &Backup,
    targets: &mut [Target],
    merge: bool,
) -> Result<BTreeSet<String>> {
    let mut gaps = BTreeSet::new();
    for target in targets.iter_mut() {
        let admin = target.admin(session)?;
        for code in &backup.summary.functions {
            let Err(why) = admin.ask(&[b"FUNCTION", b"LOAD", code]) else { continue };
            if !why.contains("already exists") {
                return Err(why);
            }
            let name = library_name(code);
            let present = admin.ask(&[b"FUNCTION", b"LIST", b"LIBRARYNAME", name, b"WITHCODE"])?;
            let mut fields = present.items().iter().flat_map(Value::items);
            if !fields.any(|field| merge || matches!(field, Value::Bulk(text) if text == code)) {
                gaps.insert(format!(
                    "  the library {}: other code has its name or that of a function",
                    name.escape_ascii()
                ));
            }
        }
    }
    // One node defines an index for the whole cluster.
    for command in &backup.summary.indexes {
        let name = command[1].escape_ascii();
        targets[0].select(0);
        targets[0].flush(session)?;
        match targets[0].admin.ask(&Vec::from_iter(command.iter().map(Vec::as_slice))) {
            Ok(_) => {}
            Err(why) if why.contains("already exists") => {
                say!("The search index or alias {name} exists, and stays as it is.")
            }
            Err(why) => _ = gaps.insert(format!("  the search index or alias {name}: {why}")),
        }
    }
    Ok(gaps)
}

fn load(session: &Session, backup: &Backup, targets: &mut [Target], by_slot: &[usize]) -> Result<()> {
    let (mut progress, mut sent) = (Progress::begin(), 0);
    backup.read(|database, entry| {
        sent += 1;
        progress.show(|| format!("{sent} of {} keys", backup.summary.keys));
        targets[by_slot[key_slot(entry.key()).index()]].add(session, database, entry)
    })?;
    targets.iter_mut().try_for_each(|target| target.flush(session))
}

/// # Errors
/// A master may have dropped keys that it had accepted.
fn check_nothing_lost(before: &Survey, after: &Survey) -> Result<()> {
    if let Some(node) = after.replaced_owner() {
        return Err(format!("{} claims slots that a newer master has.", node.name()));
    }
    before.owners().try_for_each(|old| {
        let new = after.node(&old.line.id)?;
        if new.info.text("run_id") != old.info.text("run_id") || new.line.master.is_some() {
            return Err(format!("{} has restarted or failed over meanwhile.", old.name()));
        }
        match new.info.number("evicted_keys").saturating_sub(old.info.number("evicted_keys")) {
            0 => Ok(()),
            evicted => {
                Err(format!("{} has evicted {}. Raise its maxmemory.", old.name(), counted(evicted, "key")))
            }
        }
    })
}

impl Target {
    /// The connection. A server with `timeout` may have closed one that was idle while the others got their keys.
    fn admin(&mut self, session: &Session) -> Result<&mut Admin> {
        if self.used.0.elapsed() > IDLE_MAX {
            self.admin = session.connect(&self.address, session.patience)?;
            if self.used.1 != 0 {
                self.admin.call(&["SELECT", &self.used.1.to_string()])?;
            }
        }
        self.used.0 = Instant::now();
        Ok(&mut self.admin)
    }

    /// Runs a command in the first database.
    fn call(&mut self, session: &Session, words: &[&str]) -> Result<()> {
        self.select(0);
        self.flush(session)?;
        self.admin.call(words).map(drop)
    }

    fn select(&mut self, database: DbIndex) {
        if std::mem::replace(&mut self.database, database) != database {
            self.unsent.extend(encode_command(&["SELECT", &database.to_string()]));
            self.names.push(Vec::new());
        }
    }

    fn add(&mut self, session: &Session, database: DbIndex, entry: &Entry) -> Result<()> {
        self.select(database);
        let (expiry, payload) = (
            entry.expire_at().unwrap_or(0).to_string(),
            rdb::dump::dump_for(self.family, entry.view(), false),
        );
        let words: [&[u8]; 5] = [b"RESTORE", entry.key(), expiry.as_bytes(), &payload, b"ABSTTL"];
        resp::write_command(&mut self.unsent, words.into_iter());
        self.names.push(entry.key().iter().take(100).copied().collect());
        if self.names.len() >= BATCH || self.unsent.len() >= STEP_BYTES {
            self.flush(session)
        } else {
            Ok(())
        }
    }

    fn flush(&mut self, session: &Session) -> Result<()> {
        let unsent = std::mem::take(&mut self.unsent);
        self.admin(session)?.send(&unsent)?;
        self.used.1 = self.database;
        for name in std::mem::take(&mut self.names) {
            match self.admin.receive()? {
                Value::Error(text) if text.starts_with("BUSYKEY") => self.kept += 1,
                Value::Error(text) => {
                    return Err(format!(
                        "{} refuses the key '{}': {text}",
                        self.address,
                        name.escape_ascii()
                    ));
                }
                _ => {}
            }
        }
        Ok(())
    }
}
