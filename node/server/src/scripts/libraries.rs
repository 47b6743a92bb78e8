//! The function libraries of a core. The code of a library runs once, under a short time limit, to register its functions.
//!
//! A core *runs* the libraries of its process, and *stores* those of its shard in its files and for its replicas. They
//! differ only on a replica whose master has others; see `definitions`.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use scripting::{Answer, Engine, Library, Step};

use crate::scripts::drive::{TimeLimit, log_line};
use crate::scripts::{RestorePolicy, Scripting};

/// Time limit for a library to register its functions.
const LOAD_LIMIT_NS: u64 = 500_000_000;

/// The most libraries for which a repetition is expected.
const EXPECTED_MAX: usize = 10_000;

#[derive(Default)]
pub(super) struct Libraries {
    /// By name: the code, and when a command brought it.
    stored: BTreeMap<String, (Bytes, u64)>,
    /// Those that a client has changed on this core alone.
    pub(super) unshared: BTreeSet<String>,
    /// Those that were changed through another core. A client that sends a command to every master is still to come here.
    expected: BTreeSet<String>,
}

#[derive(Clone, Copy)]
pub enum LibraryChange<'a> {
    /// All or none. FUNCTION FLUSH loads none in the place of all.
    Load(&'a [Vec<u8>], RestorePolicy),
    Delete(&'a [u8]),
}

/// Which libraries of a core a change is for.
#[derive(Clone, Copy)]
pub struct LibraryScope {
    pub runs: bool,
    /// The time of the change, if the core stores it; 0 for what comes from a file.
    pub stores_at: Option<u64>,
}

impl LibraryChange<'_> {
    pub(super) fn names(self) -> Vec<String> {
        match self {
            LibraryChange::Load(codes, _) => {
                codes.iter().flat_map(|code| Engine::library_name(code)).collect()
            }
            LibraryChange::Delete(name) => vec![String::from_utf8_lossy(name).into_owned()],
        }
    }

    /// The same for a core that has no say, because its master or a sibling has accepted the change.
    pub(super) fn forced(self) -> Self {
        match self {
            LibraryChange::Load(codes, RestorePolicy::Append) => {
                LibraryChange::Load(codes, RestorePolicy::Replace)
            }
            other => other,
        }
    }
}

impl Scripting {
    /// The code of each stored library.
    pub fn library_codes(&self) -> impl Iterator<Item = &Bytes> {
        self.libraries.stored.values().map(|(code, _)| code)
    }

    /// The name, the code and the time of each stored library.
    pub fn stored_libraries(&self) -> impl Iterator<Item = (&String, &Bytes, u64)> {
        self.libraries.stored.iter().map(|(name, (code, ms))| (name, code, *ms))
    }

    /// The code of each library that FCALL finds.
    pub fn running_codes(&self) -> impl Iterator<Item = &Bytes> {
        self.engine.libraries().map(|library| &library.code)
    }

    pub fn runs_stored_libraries(&self) -> bool {
        self.libraries.stored.keys().all(|name| self.engine.library(name.as_bytes()).is_some())
    }

    pub fn unshared_libraries(&self) -> impl Iterator<Item = &String> {
        self.libraries.unshared.iter()
    }

    pub fn forget_unshared(&mut self) {
        self.libraries.unshared.clear();
    }

    pub(super) fn expect_repetition(&mut self, names: impl IntoIterator<Item = String>) {
        if self.libraries.expected.len() >= EXPECTED_MAX {
            self.libraries.expected.clear();
        }
        self.libraries.expected.extend(names);
    }

    /// Whether a command on the port of this core asks, for the first time, for what another core has already done here.
    pub(super) fn take_repetition(&mut self, change: LibraryChange<'_>) -> bool {
        let is_done = match change {
            LibraryChange::Load(codes, policy) => {
                let runs = |code: &Vec<u8>| {
                    let library =
                        Engine::library_name(code).ok().and_then(|name| self.engine.library(name.as_bytes()));
                    library.is_some_and(|library| library.code == code)
                };
                policy == RestorePolicy::Append && codes.iter().all(runs)
            }
            LibraryChange::Delete(name) => self.engine.library(name).is_none(),
        };
        let names = change.names();
        let expected = names.iter().filter(|name| self.libraries.expected.remove(*name)).count();
        is_done && expected > 0 && expected == names.len()
    }

    /// # Errors
    /// The first problem as text, without an error code. Nothing was changed then.
    pub fn change_libraries(&mut self, change: LibraryChange<'_>, scope: LibraryScope) -> Result<(), String> {
        let (codes, policy) = match change {
            LibraryChange::Load(codes, policy) => (codes, policy),
            LibraryChange::Delete(name) => {
                if scope.runs {
                    self.engine.delete_library(name);
                }
                if let Some(name) = str::from_utf8(name).ok().filter(|_| scope.stores_at.is_some()) {
                    self.libraries.stored.remove(name);
                }
                return Ok(());
            }
        };
        let libraries = self.run_libraries(codes)?;
        let loaded =
            Vec::from_iter(libraries.iter().map(|library| (library.name.clone(), library.code.clone())));
        match policy {
            _ if !scope.runs => self.engine.drop_libraries(libraries),
            RestorePolicy::Flush if codes.is_empty() && !self.engine.is_running() => {
                self.engine.flush_functions()
            }
            RestorePolicy::Flush => self.engine.replace_libraries(libraries)?,
            _ => self.engine.add_libraries(libraries, policy == RestorePolicy::Replace)?,
        }
        if let Some(ms) = scope.stores_at {
            if policy == RestorePolicy::Flush {
                self.libraries.stored.clear();
            }
            self.libraries.stored.extend(loaded.into_iter().map(|(name, code)| (name, (code, ms))));
        }
        Ok(())
    }

    /// Runs these libraries and no others. Those that stay keep their local variables. Returns why some cannot be loaded.
    pub fn run_only(&mut self, wanted: &BTreeMap<&String, &[u8]>) -> Vec<String> {
        let is_wanted = |library: &Library| wanted.get(&library.name) == Some(&&library.code[..]);

        let (mut failures, mut new) = (Vec::new(), Vec::new());
        for (name, code) in wanted {
            if !self.engine.library(name.as_bytes()).is_some_and(is_wanted) {
                new.extend(self.run_library(code).map_err(|why| failures.push(why)));
            }
        }
        let replaced = BTreeSet::from_iter(new.iter().map(|library| &library.name));
        let is_gone = |name: &String| !wanted.contains_key(name) || replaced.contains(name);
        let gone =
            Vec::from_iter(self.engine.libraries().map(|library| library.name.clone()).filter(is_gone));
        gone.iter().for_each(|name| _ = self.engine.delete_library(name.as_bytes()));
        self.expect_repetition(gone.into_iter().chain(new.iter().map(|library| library.name.clone())));
        failures.extend(
            new.into_iter().filter_map(|library| self.engine.add_libraries(vec![library], true).err()),
        );
        failures
    }

    /// Stores the libraries that run, each with its `time`. Returns the commands that do the same.
    pub fn store_running(&mut self, time: impl Fn(&String) -> u64) -> Vec<Vec<Bytes>> {
        let new =
            self.engine.libraries().map(|it| (it.name.clone(), (it.code.clone(), time(&it.name)))).collect();
        let old = std::mem::replace(&mut self.libraries.stored, new);
        let new = &self.libraries.stored;
        let differs = |name: &String| old.get(name).map(|it| &it.0) != new.get(name).map(|it| &it.0);
        // All deletions come first, because a function may have moved to another library.
        let deletions = old.keys().filter(|name| differs(name)).map(|name| ("DELETE", name.clone().into()));
        let loads = new.iter().filter(|(name, _)| differs(name)).map(|(_, (code, _))| ("LOAD", code.clone()));
        deletions.chain(loads).map(|(verb, word)| vec!["FUNCTION".into(), verb.into(), word]).collect()
    }

    fn run_libraries(&mut self, codes: &[Vec<u8>]) -> Result<Vec<Library>, String> {
        let mut libraries = Vec::with_capacity(codes.len());
        let ran = codes.iter().try_for_each(|code| self.run_library(code).map(|one| libraries.push(one)));
        if let Some(why) = ran.err().or_else(|| name_conflict(&libraries)) {
            self.engine.drop_libraries(libraries);
            return Err(why);
        }
        Ok(libraries)
    }

    /// Runs the code of a library without adding it to the loaded ones.
    fn run_library(&mut self, code: &[u8]) -> Result<Library, String> {
        let limit = TimeLimit::new(LOAD_LIMIT_NS);
        self.engine.load_library(code, &mut |step| match step {
            Step::Log(level, text) => {
                log_line(level, &text);
                Answer::Continue
            }
            _ if limit.is_over() => Answer::Kill("ERR FUNCTION LOAD timeout"),
            _ => Answer::Continue,
        })
    }
}

/// Describes the first name that two of these libraries, or two of their functions, have in common.
fn name_conflict(libraries: &[Library]) -> Option<String> {
    let (mut names, mut functions) = (BTreeSet::new(), BTreeSet::new());
    libraries.iter().find_map(|library| {
        if !names.insert(&library.name) {
            return Some(format!("Library '{}' already exists", library.name));
        }
        let twin = library.functions.iter().find(|one| !functions.insert(one.name.to_ascii_lowercase()));
        twin.map(|function| format!("Function {} already exists", function.name))
    })
}
