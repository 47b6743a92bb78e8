//! `backup`: fetches snapshots until each slot is whole in one of them.

use std::fs::{self, File};
use std::io::{BufRead, Write};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use base::{SLOT_COUNT, Slot};
use client::encode_command;
use cluster::SlotSet;
use config::durable;
use rdb::file::WHOLE_SLOTS;
use replication::{Framing, SnapshotReceiver};
use serde_json::json;

use super::restore::MARK;
use super::{FORMAT, INCOMPLETE, INDEX, PARTIAL, SUMS, sha256};
use crate::Result;
use crate::console::{counted, report};
use crate::snapshot::{self, Summary, failed};
use crate::survey::{Address, Layout, Line, Node, Session, Survey, in_parallel, parse_slots};

/// A snapshot in the folder.
struct Part {
    file: String,
    source: Address,
    /// The slots that it counts for.
    slots: SlotSet,
    sum: String,
}

struct Job<'a> {
    folder: &'a Path,
    parts: Vec<Part>,
    missing: SlotSet,
    /// The ingress cannot be used, however long the backup waits.
    avoids_ingress: bool,
    /// A snapshot has the mark of a restore that has not ended.
    is_partial: AtomicBool,
}

pub fn take(session: &mut Session, folder: &Path, dry_run: bool) -> Result<()> {
    let survey = session.survey()?;
    survey.check_coverage()?;
    if dry_run {
        if folder.exists() {
            leftovers(folder)?;
        }
        let keys: u64 = survey.owners().map(|node| node.info.keys()).sum();
        report("keys", keys);
        say!("Plan: copy {} into {}.", counted(keys, "key"), folder.display());
        return Ok(());
    }
    prepare(folder)?;
    let time = format!("{:.0}", jiff::Timestamp::now());
    let mut job = Job {
        folder,
        parts: Vec::new(),
        missing: Slot::all().collect(),
        avoids_ingress: false,
        is_partial: false.into(),
    };
    let again = |why| format!("{why}\nThe backup is incomplete. Run the same command again.");
    session.wait(|session, survey| job.advance(session, survey)).map_err(again)?;
    let describe = |part: &Part| {
        let slots = Vec::from_iter(part.slots.ranges().iter().map(|(first, last)| format!("{first}-{last}")));
        json!({ "file": part.file, "source": part.source.to_string(), "slots": slots.join(" ") })
    };
    let parts = Vec::from_iter(job.parts.iter().map(describe));
    report("parts", &parts[..]);
    let write = |name, text: String| {
        let path = folder.join(name);
        // The content gets the permissions of the file that it replaces.
        private::create_file(&path)
            .and_then(|_| durable::write_atomically(&path, text.as_bytes()))
            .map_err(failed(&path))
    };
    write(
        INDEX,
        format!(
            "{:#}\n",
            json!({ "format": FORMAT, "version": version::FULL, "time": time, "parts": parts })
        ),
    )?;
    let sums: String = job.parts.iter().map(|part| format!("{}  {}\n", part.sum, part.file)).collect();
    write(SUMS, format!("{sums}{}  {INDEX}\n", sha256(&folder.join(INDEX))?))?;
    durable::remove(&folder.join(INCOMPLETE)).map_err(failed(folder))?;
    if job.is_partial.into_inner() {
        return Err(format!(
            "{PARTIAL} Finish the restore or delete the key {MARK}, and take another backup."
        ));
    }
    say!(
        "Done: {} has all {SLOT_COUNT} slots in {}.",
        folder.display(),
        counted(job.parts.len(), "snapshot")
    );
    Ok(())
}

/// The names in `folder`, which must be empty or have an incomplete backup.
fn leftovers(folder: &Path) -> Result<Vec<String>> {
    let names = fs::read_dir(folder).map_err(failed(folder))?.flatten();
    let names = Vec::from_iter(names.map(|entry| entry.file_name().to_string_lossy().into_owned()));
    if names.iter().any(|name| name != "lost+found") && !folder.join(INCOMPLETE).exists() {
        return Err(format!("{} is not empty. A backup needs a new folder.", folder.display()));
    }
    Ok(names)
}

/// Makes an empty folder with the mark of an incomplete backup. Only the files of such a backup are deleted.
fn prepare(folder: &Path) -> Result<()> {
    private::create_folder(folder).and_then(|()| durable::sync_folder_of(folder)).map_err(failed(folder))?;
    let (names, mark) = (leftovers(folder)?, folder.join(INCOMPLETE));
    let file = File::options().create(true).append(true).open(&mark).map_err(failed(&mark))?;
    if let Err(fs::TryLockError::WouldBlock) = file.try_lock() {
        return Err(format!("Another backup is being written to {}.", folder.display()));
    }
    // The lock lasts as long as the file is open.
    std::mem::forget(file);
    let mut old = names.iter().filter(|name| ["part-", "incoming-"].iter().any(|it| name.starts_with(it)));
    old.try_for_each(|name| fs::remove_file(folder.join(name)))
        .and_then(|()| durable::sync_folder_of(&mark))
        .map_err(failed(folder))
}

impl Job<'_> {
    /// Fetches a snapshot from each master that has missing slots. Returns what is still missing.
    fn advance(&mut self, session: &Session, survey: &Survey) -> Result<Option<String>> {
        // A master without a majority may have been replaced.
        if let (Layout::Replicated, Err(why)) = (survey.layout, survey.check_coverage()) {
            return Ok(Some(why));
        }
        if let Some(node) = survey.replaced_owner() {
            return Ok(Some(format!(
                "{} claims slots that a newer master has, so its keys may be stale",
                node.name()
            )));
        }
        if let Some(ingress) =
            session.whole_ingress(survey).filter(|_| self.parts.is_empty() && !self.avoids_ingress)
            && let Err(why) = self.fetch_process(session, &ingress)
        {
            return Ok(Some(why));
        }
        let is_needed = |node: &&Node| node.line.slots.iter().any(|slot| self.missing.contains(slot));
        let sources: Vec<(usize, &Node)> =
            survey.owners().filter(is_needed).filter(|it| it.answers()).enumerate().collect();
        let fetched = in_parallel(&sources, |(number, node)| {
            let summary = self.fetch(session, &node.line.address, *number)?;
            whole_slots(session, node, &summary)
        });
        let mut failure = survey.check_coverage().err();
        for ((number, node), slots) in sources.into_iter().zip(fetched) {
            failure = self.keep(&node.line.address, number, slots).err().or(failure);
        }
        let why = failure.unwrap_or_else(|| "they are being moved".to_owned());
        Ok((!self.missing.is_empty())
            .then(|| format!("{} to go: {}", counted(self.missing.len(), "slot"), why.trim_end_matches('.'))))
    }

    /// Fetches a snapshot from an ingress, which has all cores at one point in time.
    ///
    /// # Errors
    /// It has none now. Those of the cores would be no better, and could split a transaction.
    fn fetch_process(&mut self, session: &Session, ingress: &Address) -> Result<()> {
        // Keys may have left for another process since the survey, and the snapshot says so.
        let fetched = self.fetch(session, ingress, 0).map(|summary| match summary.aux.get(WHOLE_SLOTS) {
            Some(text) => parse_slots(text.split_whitespace()).unwrap_or_default(),
            None => Slot::all().collect(),
        });
        let is_unreachable =
            || session.connect(ingress, session.patience).and_then(|mut it| it.try_call(&["PING"])).is_err();
        match self.keep(ingress, 0, fetched) {
            Err(why) if why.contains(": ERR ") || is_unreachable() => {
                say!("The ingress gave no snapshot ({why}), so each core is asked for its own.");
                self.avoids_ingress = true;
                Ok(())
            }
            result => result,
        }
    }

    /// Receives a snapshot into the temporary file with this `number`, and reads it again.
    fn fetch(&self, session: &Session, source: &Address, number: usize) -> Result<Summary> {
        let path = self.folder.join(format!("incoming-{number}"));
        let mut admin = session.connect(source, session.patience)?;
        admin.call(&["REPLCONF", "capa", "eof", "rdb-only", "1"])?;
        admin.send(&encode_command(&["SYNC"]))?;
        let mut line = Vec::new();
        // The server sends empty lines until it begins.
        while line.trim_ascii().is_empty() {
            line.clear();
            if !admin.read_line(&mut line)? {
                return Err(format!("{source} sends no snapshot"));
            }
        }
        let refusal =
            || format!("{source} refuses SYNC: {}", String::from_utf8_lossy(line[1..].trim_ascii()));
        let mut receiver = SnapshotReceiver::new(Framing::parse(line.trim_ascii()).ok_or_else(refusal)?);
        let (mut file, mut image, mut is_done) =
            (private::create_file(&path).map_err(failed(&path))?, Vec::new(), false);
        while !is_done {
            let bytes = admin.input().fill_buf().ok().filter(|bytes| !bytes.is_empty());
            let bytes = bytes.ok_or_else(|| format!("{source} has stopped in the middle of its snapshot"))?;
            let len = bytes.len();
            is_done = receiver.take(bytes, &mut image).is_some();
            admin.input().consume(len);
            if is_done || image.len() >= snapshot::STEP_BYTES {
                file.write_all(&image).map_err(failed(&path))?;
                image.clear();
            }
        }
        file.sync_all().map_err(failed(&path))?;
        let summary = snapshot::read(&path, |_, entry| {
            if entry.key() == MARK.as_bytes() {
                self.is_partial.store(true, Ordering::Relaxed);
            }
            Ok(())
        })?;
        summary.flaw.as_ref().map(|flaw| flaw.describe(&path)).map_or(Ok(summary), Err)
    }

    /// Makes the temporary file with this `number` a part, if some of its `slots` are missing. Otherwise removes it.
    fn keep(&mut self, source: &Address, number: usize, slots: Result<SlotSet>) -> Result<()> {
        let incoming = self.folder.join(format!("incoming-{number}"));
        let new: SlotSet =
            slots.iter().flat_map(SlotSet::iter).filter(|slot| self.missing.contains(*slot)).collect();
        if new.is_empty() {
            // It may not exist.
            let _ = fs::remove_file(incoming);
            return slots.map(drop);
        }
        let (file, sum) = (format!("part-{}.rdb", self.parts.len() + 1), sha256(&incoming)?);
        durable::rename(&incoming, &self.folder.join(&file)).map_err(failed(&incoming))?;
        new.iter().for_each(|slot| _ = self.missing.remove(slot));
        say!("  {file}: {} from {source}", counted(new.len(), "slot"));
        self.parts.push(Part { file, source: source.clone(), slots: new, sum });
        Ok(())
    }
}

/// The slots of which the snapshot of `node`, which was a master before it, has all keys.
fn whole_slots(session: &Session, node: &Node, summary: &Summary) -> Result<SlotSet> {
    let lines = Line::parse_all(&session.call(&node.line.address, &["CLUSTER", "NODES"])?.text());
    let (before, after) = (&node.line, lines.into_iter().find(|line| line.is_myself).unwrap_or_default());
    let slots = match summary.aux.get(WHOLE_SLOTS) {
        _ if after.id != before.id || after.master.is_some() => None,
        Some(text) => parse_slots(text.split_whitespace()),
        // Other servers do not say that, so nothing may have changed meanwhile. A slot that comes back raises the epoch.
        None if before.has_open_slots || after.has_open_slots => None,
        None => (before.epoch == after.epoch && before.slots == after.slots).then_some(after.slots),
    };
    slots.ok_or_else(|| format!("the role or the slots of {} have changed", node.name()))
}
