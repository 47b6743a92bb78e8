//! The compiled scripts of EVAL and SCRIPT LOAD, by the SHA-1 of their text.
//!
//! At most [`EVALUATED_MAX`] scripts that came through EVAL alone are kept, because programs that write values into
//! their scripts would otherwise fill the memory. The least recently run one is evicted. Scripts from SCRIPT LOAD are
//! never evicted.

use std::cell::Cell;
use std::collections::HashMap;
use std::rc::Rc;

use bytes::Bytes;
use sha1_smol::Sha1;
use store::hash::Seeded;

use crate::catalog::Catalog;
use crate::flags::{Flags, read_shebang};
use crate::lua::{RegistryRef, Stack};
use crate::text::Text;

/// Maximum number of cached scripts that were not loaded by SCRIPT LOAD.
const EVALUATED_MAX: usize = 500;

/// A SHA-1 digest in lowercase hexadecimal digits. A request is looked up several times, and to parse them took longer than
/// the rest of a lookup.
pub(crate) type Digest = [u8; 40];

/// A compiled script.
#[derive(Debug)]
pub struct Script {
    /// The SHA-1 of its text, in hexadecimal.
    pub sha: Rc<str>,
    /// Its text.
    pub body: Bytes,
    /// Its flags. `None` for a script without a `#!` line.
    pub flags: Option<Flags>,
    pub(crate) function: RegistryRef,
    last_run: Cell<u64>,
    /// Its code.
    pub text: Text,
}

/// All scripts of a core.
#[derive(Default)]
pub(crate) struct Scripts {
    by_digest: HashMap<Digest, Rc<Script>, Seeded>,
    /// The same scripts for EVAL: the SHA-1 of a text costs more than most scripts take to run.
    by_body: HashMap<Bytes, Rc<Script>, Seeded>,
    /// Scripts that may be evicted.
    evaluated: Vec<Rc<Script>>,
    /// Number of script runs, used as the clock for eviction.
    clock: u64,
    /// Total size of the script texts, in bytes.
    bytes: usize,
    evicted: u64,
    pub catalog: Catalog,
}

impl Scripts {
    /// Creates an empty cache that continues the count of evicted scripts and the catalog of this one.
    pub fn successor(&self) -> Scripts {
        Scripts { evicted: self.evicted, catalog: self.catalog.clone(), ..Scripts::default() }
    }

    /// Finds a script by its SHA-1, in hexadecimal digits of any case.
    pub fn of_sha(&self, sha: &[u8]) -> Option<Rc<Script>> {
        self.by_digest.get(sha).or_else(|| self.by_digest.get(&read_digest(sha)?)).cloned()
    }

    /// Finds a script by its text.
    pub fn of_body(&self, body: &[u8]) -> Option<Rc<Script>> {
        self.by_body.get(body).cloned()
    }

    /// Compiles a script, unless it is cached. `keep` is set for SCRIPT LOAD and protects it from eviction.
    ///
    /// # Errors
    /// The compile error.
    pub fn load(&mut self, stack: &mut Stack<'_>, body: &[u8], keep: bool) -> Result<Rc<Script>, String> {
        if let Some(script) = self.by_body.get(body) {
            if keep {
                self.evaluated.retain(|other| !Rc::ptr_eq(other, script));
            }
            return Ok(script.clone());
        }
        let shebang = read_shebang(body)?;
        let code = &body[shebang.map_or(0, |(_, end)| end)..];
        let compiled = stack.compile(code, c"@user_script");
        compiled.map_err(|text| format!("Error compiling script (new function): {text}"))?;
        let sha = Sha1::from(body).digest().to_string();
        let digest = read_digest(sha.as_bytes()).expect("a SHA-1 has forty digits");
        let copy = Bytes::copy_from_slice(body);
        let script = Rc::new(Script {
            sha: sha.into(),
            body: copy.clone(),
            flags: shebang.map(|(flags, _)| flags),
            function: stack.push_to_registry(),
            last_run: Cell::new(0),
            text: Text::new(copy.slice(body.len() - code.len()..), None),
        });
        if !keep {
            self.evict_oldest(stack);
            self.evaluated.push(script.clone());
        }
        self.bytes += body.len();
        self.by_digest.insert(digest, script.clone());
        self.by_body.insert(script.body.clone(), script.clone());
        self.catalog.texts().insert(digest, copy);
        self.mark_run(&script);
        Ok(script)
    }

    /// Compiles all scripts in another state. They are evicted there in the same order as here.
    pub fn copy_to(&self, stack: &mut Stack<'_>) -> Result<Scripts, String> {
        let mut copy = self.successor();
        for script in self.by_digest.values() {
            copy.load(stack, &script.body, true)?.last_run.set(script.last_run.get());
        }
        copy.evaluated = self.evaluated.iter().filter_map(|script| copy.of_body(&script.body)).collect();
        copy.clock = self.clock;
        Ok(copy)
    }

    /// Records that a script runs.
    pub fn mark_run(&mut self, script: &Script) {
        self.clock += 1;
        script.last_run.set(self.clock);
    }

    /// Evicts one script if the limit is reached.
    fn evict_oldest(&mut self, stack: &mut Stack<'_>) {
        if self.evaluated.len() < EVALUATED_MAX {
            return;
        }
        let oldest = self.evaluated.iter().enumerate().min_by_key(|(_, script)| script.last_run.get());
        let Some(at) = oldest.map(|(at, _)| at) else { return };
        let script = self.evaluated.swap_remove(at);
        self.bytes -= script.body.len();
        self.by_body.remove(&script.body);
        self.by_digest.remove(script.sha.as_bytes());
        self.catalog.texts().remove(script.sha.as_bytes());
        stack.release(&script.function);
        self.evicted += 1;
    }

    /// Number of scripts.
    pub fn len(&self) -> usize {
        self.by_digest.len()
    }

    /// Number of evicted scripts.
    pub fn evicted(&self) -> u64 {
        self.evicted
    }

    /// Memory of texts and tables, in bytes.
    pub fn memory(&self) -> usize {
        self.bytes + self.len() * (size_of::<Script>() + size_of::<Digest>() + size_of::<Bytes>() + 64)
    }

    /// Resets the number of evicted scripts.
    pub fn reset_evicted(&mut self) {
        self.evicted = 0;
    }
}

/// Reads forty hexadecimal digits of any case.
pub(crate) fn read_digest(sha: &[u8]) -> Option<Digest> {
    Some(Digest::try_from(sha).ok()?.map(|digit| digit.to_ascii_lowercase()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::Host;
    use crate::lua::Lua;

    #[test]
    fn evaluated_scripts_give_way() {
        let lua = Lua::new(Host::for_tests(1 << 30)).unwrap();
        let mut scripts = Scripts::default();
        let load = |scripts: &mut Scripts, i: usize, keep| {
            let body = format!("return {i}");
            lua.with(|stack| scripts.load(stack, body.as_bytes(), keep).unwrap().sha.clone())
        };
        let kept = load(&mut scripts, 0, false);
        assert_eq!(load(&mut scripts, 0, true), kept);
        let first = load(&mut scripts, 1, false);
        assert_eq!(&*first, "e0e1f9fabfc9d4800c877a703b823ac0578ff8db");
        let second = load(&mut scripts, 2, false);
        (3..=500).for_each(|i| drop(load(&mut scripts, i, false)));
        assert_eq!((scripts.len(), scripts.evicted()), (501, 0));
        let script = scripts.of_sha(first.to_uppercase().as_bytes()).unwrap();
        scripts.mark_run(&script);
        load(&mut scripts, 501, false);
        assert!(scripts.of_sha(second.as_bytes()).is_none());
        assert_eq!(
            [&first, &second].map(|sha| scripts.catalog.text_of(sha.as_bytes())),
            [Some(b"return 1".into()), None]
        );
        assert!(scripts.of_sha(first.as_bytes()).is_some() && scripts.of_sha(kept.as_bytes()).is_some());
        assert_eq!((scripts.len(), scripts.evicted()), (501, 1));
        assert_eq!(load(&mut scripts, 2, false), second);
        assert!(scripts.of_sha(second.as_bytes()).is_some(), "an evicted script is compiled again");
    }
}
