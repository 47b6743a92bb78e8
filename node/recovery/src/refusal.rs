//! Why a start is refused, and what the operator can do.

use std::io;
use std::path::Path;

use aof::{Anchor, End, ManifestError, Mismatch};
use config::{Config, reason};

use crate::{DataFiles, Home, Tail, name_of};

/// Why a start is refused.
#[derive(Debug, Clone)]
pub struct Refusal {
    /// For the log of the server. It names the file and a way to start anyway.
    pub message: String,
    /// The lines that Redis logs before that.
    pub details: Vec<String>,
    /// For `ringmaster-ctl`, which has its own advice.
    pub summary: String,
}

impl From<String> for Refusal {
    fn from(message: String) -> Refusal {
        Refusal::new(message.clone(), message)
    }
}

impl Refusal {
    fn new(message: String, summary: String) -> Refusal {
        Refusal { message, details: Vec::new(), summary }
    }

    pub(crate) fn of_core(self, core: usize) -> Refusal {
        Refusal { message: format!("Core {core}: {}", self.message), ..self }
    }

    pub(crate) fn in_manifest(self, path: &Path) -> Refusal {
        Refusal {
            message: format!(
                "{} in {}. {}",
                self.message,
                path.display(),
                without_aof(&path.with_file_name(""))
            ),
            ..self
        }
    }
}

/// What can be done about the AOF in `folder` if it cannot be loaded at all.
pub fn without_aof(folder: &Path) -> String {
    format!(
        "Restore the files from a backup. To start from the RDB file instead, or without data if there is none, move {} \
         away; with several cores, also set load-mismatched-files to as-is.",
        folder.display()
    )
}

impl Tail {
    /// Checks that it may be cut off. A crash can leave an incomplete command or transaction, and a power failure zeros.
    ///
    /// # Errors
    /// It may not.
    pub fn check(&self, config: &Config) -> Result<(), Refusal> {
        let dir = &config.general.dir;
        let (offset, is_corrupt, config) = (self.end.valid, self.end.is_corrupt, &config.persistence);
        let (name, folder, bytes) = (name_of(&self.path), self.path.with_file_name(""), self.size - offset);
        let what = if is_corrupt { "Bad file format" } else { "Unexpected end of file" };
        let set = |setting: &str| {
            format!("To start without its last {bytes} bytes, set {setting}. A copy of them is kept.")
        };
        let way_out = match is_corrupt {
            _ if !self.is_last => format!(
                "Fatal error: the truncated file is not the last file, so later commands depend on what it lacks. {}",
                without_aof(&folder)
            ),
            true if bytes > config.aof_load_corrupt_tail_max_size => {
                set(&format!("aof-load-corrupt-tail-max-size to {bytes}"))
            }
            false if !config.aof_load_truncated => set("aof-load-truncated to yes"),
            _ => return Ok(()),
        };
        let message = format!(
            "{what} reading the append only file {name} at offset {offset}, in {}.{} {way_out} To cut off the damage \
             beforehand, run 'ringmaster-ctl repair {dir}'.",
            folder.display(),
            self.end.describe_checksum()
        );
        Err(Refusal::new(message, self.summary()))
    }

    /// Says what it is.
    pub fn summary(&self) -> String {
        let what = match (self.end.bad_checksum, self.end.is_corrupt) {
            (Some(_), _) => "begin with a damaged write",
            (None, true) => "are not a command. The last value before them may be damaged too",
            (None, false) => "are an incomplete command or transaction",
        };
        let (path, offset, checksum) = (self.path.display(), self.end.valid, self.end.describe_checksum());
        format!("{path}: the {} bytes from offset {offset} on {what}.{checksum}", self.size - offset)
    }
}

pub(crate) fn bad_manifest(path: &Path, error: &ManifestError) -> Refusal {
    let mut details = vec!["*** FATAL AOF MANIFEST FILE ERROR ***".to_owned()];
    if let Some((line, text)) = &error.line {
        details.extend([format!("Reading the manifest file, at line {line}"), format!(">>> '{text}'")]);
    }
    Refusal { message: error.to_string(), details, summary: format!("{}: {error}.", path.display()) }
}

pub(crate) fn damaged_base(path: &Path, end: &End) -> Refusal {
    let (checksum, advice) = (end.describe_checksum(), without_aof(&path.with_file_name("")));
    let what = format!("Bad file format reading the append only file {}.{checksum}", path.display());
    Refusal::new(format!("{what} {advice}"), what)
}

pub(crate) fn retired_alone(manifest: &Path, name: &str) -> Refusal {
    Refusal::from(format!(
        "{} lists {name} as history, but no rewrite has replaced that file. To load it, change its type from h to i. \
         To start without it, remove its line.",
        manifest.display()
    ))
}

pub(crate) fn forgotten_base(manifest: &Path, name: &str) -> Refusal {
    Refusal::from(format!(
        "{} lists no base file, but {name} exists. To load it, begin the manifest with the line 'file {name} seq {} type b'. \
         To start without it, move it away.",
        manifest.display(),
        name.rsplit('.').nth(2).unwrap_or_default()
    ))
}

/// A single core uses the words of Redis.
pub(crate) fn unreadable(path: &Path, error: &io::Error, is_alone: bool) -> Refusal {
    if let Some(target) = path.read_link().ok().filter(|_| error.kind() == io::ErrorKind::NotFound) {
        let what = format!("{} is a link to {}, which is missing.", path.display(), target.display());
        let advice = "After CONFIG SET dir, start in the new directory, and keep the old one until the AOF is rewritten.";
        return Refusal::new(format!("{what} {advice}"), what);
    }
    let (is_missing, reason) = (error.kind() == io::ErrorKind::NotFound, reason(error));
    let what = match is_alone && is_missing {
        true => format!("Unable to obtain the AOF file {} length. stat: {reason}.", name_of(path)),
        false => format!("The AOF file {} cannot be read: {reason}.", path.display()),
    };
    let message = format!("{what} {}", without_aof(&path.with_file_name("")));
    Refusal::new(message, if is_missing { format!("{} is missing.", path.display()) } else { what })
}

pub(crate) fn depends_on_sibling(path: &Path, offset: u64) -> Refusal {
    Refusal::from(format!(
        "From offset {offset} on, {} depends on commands that the AOF of another core lacks. To start without that part, \
         set aof-load-truncated to yes. A copy of it is kept.",
        path.display()
    ))
}

pub(crate) fn mismatch(mismatch: &Mismatch, homes: &[Home]) -> Refusal {
    let (Mismatch::OtherRun { core, .. } | Mismatch::Short { core, .. } | Mismatch::Fixed { core }) =
        *mismatch;
    let Home { log, node, has_manifest, .. } = &homes[usize::from(core)];
    let as_is = "set load-mismatched-files to as-is for one start: each core then loads what it has, and transactions may be incomplete";
    let rewind = "set load-mismatched-files to rewind for one start, which takes all cores back to that point, unless a \
                  rewrite or a slot migration has finished since";
    let (last, size) = match &log.tail {
        Some(tail) => (tail.path.clone(), tail.end.valid),
        None => log.files.last().cloned().unwrap_or_default(),
    };
    let end = format!("{} ends at offset {size}", last.display());
    let (what, way_out, summary) = match mismatch {
        Mismatch::OtherRun { found: Some(own), witness, run, .. } if !log.is_corrupt() && own.node == *node && own.run < *run => (
            format!("is older than that of core {witness}, or truncated: {end}, before the last start"),
            format!("{rewind}. Or {as_is}. Or set appendonly to no, which loads the last snapshot"),
            format!("is truncated, or older than that of core {witness}"),
        ),
        // A damaged log lacks the run only if a rewrite keeps the others from going back as far.
        Mismatch::OtherRun { found, witness, .. } if !log.is_corrupt() => (
            match found {
                None if !has_manifest => "is missing, or has no manifest".to_owned(),
                None => "was emptied, or was not written by this process".to_owned(),
                Some(Anchor { node: writer, core, .. }) if writer != node => {
                    format!("was written by core {core} with the node ID {writer}, and not by this one")
                }
                Some(_) => format!("does not belong to that of core {witness}"),
            },
            format!("{as_is}. Or set appendonly to no, which loads the last snapshot"),
            format!("is missing or was emptied, or does not belong to that of core {witness}"),
        ),
        Mismatch::Short { witness, bytes, .. } => {
            let what = format!(
                "is truncated or older than the others: {end}, and the AOF of core {witness} shows that at \
                 least {bytes} bytes are missing"
            );
            (what, format!("{rewind}. Or {as_is}"), format!("lacks at least {bytes} bytes at its end"))
        }
        _ => (
            "lacks commands that a rewrite or a slot migration has relied on, so the cores cannot go back to its end".to_owned(),
            as_is.to_owned(),
            "cannot go back that far, because of a later rewrite or slot migration".to_owned(),
        ),
    };
    let folder = log.manifest.with_file_name("").display().to_string();
    Refusal::new(
        format!(
            "Core {core}: The AOF in {folder} {what}. Put the right files back. To start without them, {way_out}."
        ),
        format!("The AOF of core {core} ({}) {summary}.", log.manifest.display()),
    )
}

pub(crate) fn foreign_base(path: &Path) -> Refusal {
    let what = format!("{} is the base file of another core.", path.display());
    let way_out = "Put the right file back. To start without its keys, set load-mismatched-files to as-is for one start, \
                   and run BGREWRITEAOF.";
    Refusal::new(format!("{what} {way_out}"), what)
}

pub(crate) fn lost_note(files: &DataFiles, first: &DataFiles) -> Refusal {
    Refusal::from(format!(
        "{} has not been replaced by a complete AOF, but {} is missing. To go back to the previous AOFs, write the line \
         'new-aofs' to that file. To start without that directory, move it away.",
        files.previous_aof().display(),
        first.dump.with_file_name("unfinished").display()
    ))
}

pub(crate) fn promoted_early(first: &DataFiles) -> Refusal {
    Refusal::from(format!(
        "This server was promoted before its AOF was complete ({}). As a primary, it would replace the data of its replicas \
         with older data. Promote one of them, and start this server with replicaof. To start with the older data, set \
         load-mismatched-files to rewind.",
        first.promotion_mark().display()
    ))
}

pub(crate) fn no_previous_aof(files: &DataFiles) -> Refusal {
    Refusal::from(format!(
        "The core in {} has no AOF, and its snapshot may be older than the AOFs of the others. Put its AOF back. Or set \
         appendonly to no, which loads the last snapshot.",
        files.dump.with_file_name("").display()
    ))
}

pub(crate) fn needed_aof(files: &DataFiles, cores: usize) -> Refusal {
    Refusal::from(format!(
        "{} may have the only copy of slots that have left its core while the AOF was off. Start once with cores {cores}. \
         Or set appendonly to no, which loads the last snapshot.",
        files.aof_folder.display()
    ))
}

pub(crate) fn save_manifest(path: &Path, what: &str) -> Refusal {
    let way_out = "Move it away: the server then checks the RDB files against each other.";
    format!("The manifest {} {what}. {way_out}", path.display()).into()
}

pub(crate) fn other_save(
    homes: &[Home],
    core: usize,
    what: &str,
    witness: &Path,
    manifest: &Path,
) -> Refusal {
    let (witness, manifest) = (witness.display(), manifest.display());
    let name = homes.get(core).map(|home| home.files.dump.display().to_string());
    let message = format!(
        "Core {core}: {} {what}, as {witness} shows. Put the right file back, or restore all files of one backup and move \
         {manifest} away. To start with the files as they are, set load-mismatched-files to as-is for one start, and run \
         SAVE: keys may then be missing, and transactions incomplete.",
        name.as_deref().unwrap_or("The RDB file of this removed core")
    );
    Refusal::new(
        message,
        format!("The RDB file of core {core} is missing, or of another save than {witness}."),
    )
}
