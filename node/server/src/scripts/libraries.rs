//! FUNCTION LOAD and FUNCTION RESTORE: the code of a library runs once, under a short time limit, to register its
//! functions.

use bytes::Bytes;
use scripting::{Answer, Engine, Library, Step};

use crate::scripts::drive::{TimeLimit, log_line};
use crate::scripts::{RestorePolicy, Scripting};

/// Time limit for a library to register its functions.
const LOAD_LIMIT_NS: u64 = 500_000_000;

impl Scripting {
    /// The code of each loaded library.
    pub fn library_codes(&self) -> impl Iterator<Item = &Bytes> {
        self.engine.libraries().map(|library| &library.code)
    }

    /// Loads a library and returns its name. With `replace`, it may replace a library of the same name.
    ///
    /// # Errors
    /// The reason as text, without an error code.
    pub fn load_function_library(&mut self, code: &[u8], replace: bool) -> Result<String, String> {
        let name = Engine::library_name(code)?;
        if !replace && self.engine.library(name.as_bytes()).is_some() {
            return Err(format!("Library '{name}' already exists"));
        }
        let library = self.run_library(code)?;
        self.engine.add_libraries(vec![library], replace)?;
        Ok(name)
    }

    /// Loads several libraries, all or none.
    ///
    /// # Errors
    /// The first problem as text, without an error code.
    pub fn load_function_libraries(
        &mut self,
        codes: &[Vec<u8>],
        policy: RestorePolicy,
    ) -> Result<(), String> {
        let mut libraries: Vec<Library> = Vec::with_capacity(codes.len());
        for code in codes {
            let loaded = self.run_library(code).and_then(|library| {
                let clash = libraries.iter().find_map(|other| name_conflict(other, &library));
                clash.map_or(Ok(library), Err)
            });
            match loaded {
                Ok(library) => libraries.push(library),
                Err(why) => {
                    self.engine.drop_libraries(libraries);
                    return Err(why);
                }
            }
        }
        match policy {
            RestorePolicy::Append => self.engine.add_libraries(libraries, false),
            RestorePolicy::Replace => self.engine.add_libraries(libraries, true),
            RestorePolicy::Flush => self.engine.replace_libraries(libraries),
        }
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

/// Describes the conflict between two libraries: the same name, or a function with the same name.
fn name_conflict(one: &Library, other: &Library) -> Option<String> {
    if one.name == other.name {
        return Some(format!("Library '{}' already exists", one.name));
    }
    let mut names = one.functions.iter().map(|function| &function.name);
    let both =
        names.find(|name| other.functions.iter().any(|function| function.name.eq_ignore_ascii_case(name)));
    both.map(|name| format!("Function {name} already exists"))
}
