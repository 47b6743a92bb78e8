//! The scripts and functions of a core, and the one that is running.
//!
//! To run one, call [`Engine::start_script`] or [`Engine::start_function`]. Perform the [`Step`] it returns and pass
//! the answer to [`Engine::resume`], until the step is [`Step::Done`]. Between two steps the script is suspended for as
//! long as the core likes. No other script may be started in the meantime.
//!
//! Everything is created on first use: a core that never runs a script has no Lua state and no fiber.

use std::ffi::c_int;
use std::io;
use std::rc::Rc;

use bytes::Bytes;
use resp::{Proto, Reply};

use crate::catalog::Catalog;
use crate::convert::error_line;
use crate::fiber::{CoreChannel, Fiber, Suspended};
use crate::functions::{Function, Functions, Library, Metadata};
use crate::host::{Failure, Host};
use crate::job::Job;
use crate::lua::{Lua, Stack};
use crate::sandbox::{EvalGlobals, FunctionGlobals, Version, set_up_eval, set_up_functions};
use crate::scripts::{Script, Scripts};
use crate::step::{Answer, Finished, PropagateTo, Step};

/// Settings from the server.
#[derive(Debug, Clone, Copy)]
pub struct Settings {
    /// Version information for scripts.
    pub version: Version,
    /// Memory limit in bytes, which applies to the Lua state of EVAL and to that of functions separately.
    pub memory_limit: usize,
    /// Initial seed of `math.random`.
    pub seed: u32,
}

/// The scripting engine of one core.
pub struct Engine {
    settings: Settings,
    line: Rc<CoreChannel>,
    fiber: Option<Fiber>,
    eval: Option<(Rc<Lua>, Rc<EvalGlobals>)>,
    function: Option<(Rc<Lua>, FunctionGlobals)>,
    scripts: Scripts,
    functions: Functions,
    running: Option<Running>,
    spare: Vec<u8>,
}

/// What is currently running.
enum Running {
    /// A script, identified by its SHA-1, or a function, by its name.
    Script(Rc<str>),
    /// The code of a library that is being loaded.
    Load,
}

const NO_MEMORY: &str = "ERR Lua cannot be started: not enough memory";

impl Engine {
    /// Creates an engine without scripts.
    pub fn new(settings: Settings) -> Engine {
        Engine {
            settings,
            line: Rc::default(),
            fiber: None,
            eval: None,
            function: None,
            scripts: Scripts::default(),
            functions: Functions::default(),
            running: None,
            spare: Vec::new(),
        }
    }

    /// Has a new engine list its scripts in `catalog`.
    pub fn with_catalog(mut self, catalog: Catalog) -> Engine {
        self.scripts.catalog = catalog;
        self
    }

    /// A new engine with the same settings, scripts, libraries and statistics. It can run scripts while this one is
    /// suspended in one. A [`Script`] or [`Function`] runs only on the engine in which it was found. Libraries are
    /// loaded again, so their local variables start anew.
    ///
    /// # Panics
    /// If the system has no memory for it.
    pub fn successor(&self) -> Engine {
        // With the same seed, `math.random` would repeat the numbers that scripts have already used.
        let seed = self.settings.seed.wrapping_add(0x9e37_79b9);
        let mut next = Engine::new(Settings { seed, memory_limit: usize::MAX, ..self.settings });
        next.load_code_of(self).expect("code that was loaded once loads again without limits");
        next.set_memory_limit(self.settings.memory_limit);
        next.states().for_each(|lua| lua.stack().collect_if_filling());
        next
    }

    fn load_code_of(&mut self, other: &Engine) -> Result<(), String> {
        self.scripts = match other.eval {
            Some(_) => self.eval()?.0.with(|stack| other.scripts.copy_to(stack))?,
            None => other.scripts.successor(),
        };
        let load = |library: &Library| self.load_library(&library.code, &mut |_| Answer::Continue);
        let libraries: Vec<Library> = other.libraries().map(load).collect::<Result<_, _>>()?;
        if libraries.is_empty() { Ok(()) } else { self.add_libraries(libraries, false) }
    }

    fn states(&self) -> impl Iterator<Item = &Rc<Lua>> {
        self.eval.iter().map(|(lua, _)| lua).chain(self.function.iter().map(|(lua, _)| lua))
    }

    fn lua(&self) -> Option<Lua> {
        Lua::new(Host::new(self.line.clone(), self.settings.memory_limit, self.settings.seed))
    }

    fn eval(&mut self) -> Result<&(Rc<Lua>, Rc<EvalGlobals>), String> {
        if self.eval.is_none() {
            let lua = Rc::new(self.lua().ok_or(NO_MEMORY)?);
            let globals = set_up_eval(&lua, self.settings.version);
            self.eval = Some((lua, Rc::new(globals)));
        }
        self.eval.as_ref().ok_or_else(|| NO_MEMORY.to_owned())
    }

    fn function(&mut self) -> Result<&(Rc<Lua>, FunctionGlobals), String> {
        if self.function.is_none() {
            let lua = Rc::new(self.lua().ok_or(NO_MEMORY)?);
            let globals = set_up_functions(&lua, self.settings.version);
            self.function = Some((lua, globals));
        }
        self.function.as_ref().ok_or_else(|| NO_MEMORY.to_owned())
    }

    /// Whether a script is running, including one that is suspended between two steps.
    pub fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// Finds a script by its SHA-1 (forty hexadecimal digits, in any case).
    pub fn script_of_sha(&self, sha: &[u8]) -> Option<Rc<Script>> {
        self.scripts.of_sha(sha)
    }

    /// Finds a script by its text, without compiling it.
    pub fn script_of_body(&self, body: &[u8]) -> Option<Rc<Script>> {
        self.scripts.of_body(body)
    }

    /// Compiles a script. With `keep` it stays until SCRIPT FLUSH, otherwise it may be evicted.
    ///
    /// # Errors
    /// The compile error.
    pub fn load_script(&mut self, body: &[u8], keep: bool) -> Result<Rc<Script>, String> {
        let lua = self.eval()?.0.clone();
        lua.with(|stack| self.scripts.load(stack, body, keep))
    }

    /// Makes a script that is about to run the last to be evicted.
    pub fn keep_script(&mut self, script: &Script) {
        self.scripts.mark_run(script);
    }

    /// Deletes all scripts. Panics if one is running.
    pub fn flush_scripts(&mut self) {
        assert!(!self.is_running(), "a running script is not forgotten");
        *self.scripts.catalog.texts() = Default::default();
        self.eval = None;
        self.scripts = self.scripts.successor();
    }

    /// Starts a script. The reply is written in `proto`, the client's protocol version.
    pub fn start_script(&mut self, script: &Script, keys: &[&[u8]], args: &[&[u8]], proto: Proto) -> Step {
        self.scripts.mark_run(script);
        let reply = self.reply(proto);
        let Some((lua, globals)) = &self.eval else { return failed(reply, NO_MEMORY) };
        let mut stack = lua.stack();
        push_array(&mut stack, keys);
        push_array(&mut stack, args);
        globals.set_arguments(&mut stack);
        stack.push_kept(&script.function);
        let job = Job { lua: lua.clone(), arguments: 0, globals: Some(globals.clone()), reply: Some(reply) };
        self.start(job, Running::Script(script.sha.clone()))
    }

    /// Starts a function, like [`Engine::start_script`].
    pub fn start_function(
        &mut self,
        function: &Function,
        keys: &[&[u8]],
        args: &[&[u8]],
        proto: Proto,
    ) -> Step {
        let reply = self.reply(proto);
        let Some((lua, _)) = &self.function else { return failed(reply, NO_MEMORY) };
        let mut stack = lua.stack();
        stack.push_kept(&function.callback);
        push_array(&mut stack, keys);
        push_array(&mut stack, args);
        let lua = lua.clone();
        self.start(
            Job { lua, arguments: 2, globals: None, reply: Some(reply) },
            Running::Script(function.name.clone()),
        )
    }

    fn reply(&mut self, proto: Proto) -> Reply {
        Reply::with_buffer(std::mem::take(&mut self.spare), proto)
    }

    /// Takes the buffer of a reply that has been sent, to reuse it.
    pub fn recycle(&mut self, finished: Finished) {
        const KEEP_BYTES: usize = 64 * 1024;
        let buffer = finished.reply.into_buffer();
        if buffer.capacity() <= KEEP_BYTES {
            self.spare = buffer;
        }
    }

    fn start(&mut self, job: Job, running: Running) -> Step {
        let host = job.lua.host();
        host.proto.set(Proto::Resp2);
        host.propagate_to.set(PropagateTo::default());
        job.lua.stack().arm_hook();
        let fiber = match &mut self.fiber {
            Some(fiber) => fiber,
            None => match Fiber::new(self.line.clone()) {
                Ok(fiber) => self.fiber.insert(fiber),
                Err(error) => return no_fiber(job, &error),
            },
        };
        let left = fiber.start(job);
        self.running = Some(running);
        self.step(left)
    }

    /// Resumes the running script.
    #[inline]
    pub fn resume(&mut self, answer: Answer) -> Step {
        let fiber = self.fiber.as_mut().expect("a script runs");
        let left = fiber.resume(answer);
        self.step(left)
    }

    #[inline(always)]
    fn step(&mut self, left: Suspended) -> Step {
        match left {
            Suspended::Step(step) => step,
            Suspended::Done(finished, failure) => self.end(finished, failure),
        }
    }

    fn end(&mut self, mut finished: Finished, failure: Option<Failure>) -> Step {
        let running = self.running.take();
        if let Some(failure) = failure {
            let text = match running {
                Some(Running::Script(name)) => failure.describe(&name),
                _ => failure.text().to_owned(),
            };
            finished.failed = true;
            if !failure.is_counted() {
                finished.errors.push(code_of(&text));
            }
            error_line(&mut finished.reply, text.as_bytes());
        }
        Step::Done(finished)
    }

    /// Runs the code of a library. `ask` answers its steps, which are time slices and log lines. The library still has
    /// to be added with [`Engine::add_libraries`].
    ///
    /// # Errors
    /// The compile or runtime error.
    pub fn load_library(
        &mut self,
        code: &[u8],
        ask: &mut dyn FnMut(Step) -> Answer,
    ) -> Result<Library, String> {
        let metadata = Metadata::read(code)?;
        let (lua, globals) = self.function()?;
        let lua = lua.clone();
        let mut stack = lua.stack();
        let compiled = stack.compile(&code[metadata.code_at..], c"@user_function");
        compiled.map_err(|text| format!("Error compiling function: {text}"))?;
        globals.show_loading(&mut stack, true);
        lua.host().loading.replace(Some(Vec::new()));
        let outcome = self.run_load(Job { lua: lua.clone(), arguments: 0, globals: None, reply: None }, ask);
        if let Some((_, globals)) = &self.function {
            globals.show_loading(&mut lua.stack(), false);
        }
        let registered = lua.host().loading.take().unwrap_or_default();
        let library = Library::new(metadata.name, Bytes::copy_from_slice(code), registered);
        let outcome = match outcome {
            Ok(()) if library.functions.is_empty() => Err("No functions registered".to_owned()),
            other => other,
        };
        match outcome {
            Ok(()) => Ok(library),
            Err(text) => {
                library.release(&mut lua.stack());
                Err(text)
            }
        }
    }

    fn run_load(&mut self, job: Job, ask: &mut dyn FnMut(Step) -> Answer) -> Result<(), String> {
        let error = |text: &str| Err(format!("Error registering functions: {text}"));
        let mut step = self.start(job, Running::Load);
        loop {
            match step {
                Step::Done(finished) if finished.failed => {
                    let line = finished.reply.as_plain().unwrap_or_default();
                    let text = String::from_utf8_lossy(line);
                    return error(text.trim_start_matches('-').trim_end());
                }
                Step::Done(_) => return Ok(()),
                other => step = self.resume(ask(other)),
            }
        }
    }

    /// The name of a library, from its code.
    ///
    /// # Errors
    /// What is wrong with the first line.
    pub fn library_name(code: &[u8]) -> Result<String, String> {
        Metadata::read(code).map(|metadata| metadata.name)
    }

    /// Adds all libraries, or none on an error. With `replace`, they replace libraries of the same names.
    ///
    /// # Errors
    /// The name that already exists.
    pub fn add_libraries(&mut self, libraries: Vec<Library>, replace: bool) -> Result<(), String> {
        let lua = self.function()?.0.clone();
        lua.with(|stack| self.functions.add(stack, libraries, replace))
    }

    /// Frees libraries that were loaded but not added.
    pub fn drop_libraries(&mut self, libraries: Vec<Library>) {
        if let Some((lua, _)) = &self.function {
            lua.with(|stack| libraries.into_iter().for_each(|library| library.release(stack)));
        }
    }

    /// Deletes a library. Returns whether it existed.
    pub fn delete_library(&mut self, name: &[u8]) -> bool {
        let Some((lua, _)) = &self.function else { return false };
        lua.with(|stack| self.functions.delete(stack, name))
    }

    /// Deletes all libraries. Panics if a function is running.
    pub fn flush_functions(&mut self) {
        assert!(!self.is_running(), "a running function is not deleted");
        self.function = None;
        self.functions = Functions::default();
    }

    /// Replaces all libraries by the given ones, which were just loaded.
    pub fn replace_libraries(&mut self, libraries: Vec<Library>) -> Result<(), String> {
        let lua = self.function()?.0.clone();
        lua.with(|stack| {
            let names: Vec<String> = self.functions.libraries().map(|library| library.name.clone()).collect();
            for name in names {
                self.functions.delete(stack, name.as_bytes());
            }
            self.functions.add(stack, libraries, false)
        })
    }

    /// A number that is the same for engines with the same libraries, and hardly ever otherwise.
    pub fn libraries_digest(&self) -> u32 {
        self.functions.digest()
    }

    /// Finds a function by name, ignoring case.
    pub fn find_function(&self, name: &[u8]) -> Option<Rc<Function>> {
        self.functions.find(name).cloned()
    }

    /// Finds a library by name.
    pub fn library(&self, name: &[u8]) -> Option<&Library> {
        self.functions.library(name)
    }

    /// All libraries, sorted by name.
    pub fn libraries(&self) -> impl ExactSizeIterator<Item = &Library> {
        self.functions.libraries()
    }

    /// Changes the memory limit of scripts and of functions.
    pub fn set_memory_limit(&mut self, bytes: usize) {
        self.settings.memory_limit = bytes;
        self.states().for_each(|lua| lua.host().memory.set_limit(bytes));
    }

    /// Statistics for INFO.
    pub fn usage(&self) -> Usage {
        let used = |lua: Option<&Rc<Lua>>| lua.map_or(0, |lua| lua.host().memory.used());
        Usage {
            eval_bytes: used(self.eval.as_ref().map(|(lua, _)| lua)),
            function_bytes: used(self.function.as_ref().map(|(lua, _)| lua)),
            scripts: self.scripts.len(),
            script_bytes: self.scripts.memory(),
            scripts_evicted: self.scripts.evicted(),
            libraries: self.functions.libraries().len(),
            functions: self.functions.len(),
            library_bytes: self.functions.memory(),
        }
    }

    /// Resets the number of evicted scripts (CONFIG RESETSTAT).
    pub fn reset_statistics(&mut self) {
        self.scripts.reset_evicted();
    }
}

/// Resource usage of scripting.
#[derive(Debug, Clone, Copy, Default)]
pub struct Usage {
    /// Memory of EVAL's Lua state, in bytes.
    pub eval_bytes: usize,
    /// Memory of the functions' Lua state, in bytes.
    pub function_bytes: usize,
    /// Number of cached scripts.
    pub scripts: usize,
    /// Memory of the cached script texts, in bytes.
    pub script_bytes: usize,
    /// Number of scripts evicted from the cache.
    pub scripts_evicted: u64,
    /// Number of libraries.
    pub libraries: usize,
    /// Number of functions in all libraries.
    pub functions: usize,
    /// Memory of the libraries' code, in bytes.
    pub library_bytes: usize,
}

fn push_array(stack: &mut Stack<'_>, words: &[&[u8]]) {
    stack.push_table(words.len(), 0);
    let table: c_int = stack.top();
    for (i, word) in words.iter().enumerate() {
        stack.push_bytes(word);
        stack.set_item(table, i + 1);
    }
}

fn code_of(text: &str) -> String {
    text.split([' ', '\r', '\n']).next().unwrap_or_default().to_owned()
}

/// The result of a script that could not be started.
fn failed(mut reply: Reply, text: &str) -> Step {
    error_line(&mut reply, text.as_bytes());
    Step::Done(Finished { reply, failed: true, errors: vec![code_of(text)] })
}

fn no_fiber(job: Job, error: &io::Error) -> Step {
    job.lua.stack().truncate(0);
    let text = Failure::Lua(format!("no stack for it: {error}")).describe("");
    failed(job.reply.unwrap_or_default(), &text)
}
