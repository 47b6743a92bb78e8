//! `function`. A change goes to the masters, and is done when their replicas have it too.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Instant;

use clap::Subcommand;
use client::Value;
use scripting::{Answer, Engine, Settings, Version};

use super::compare::Entries;
use super::edit;
use super::{Machines, Setup, Words, bytes, send, text, words};
use crate::cli::Consent;
use crate::console::unchanged;
use crate::snapshot::failed;
use crate::survey::{Address, Node, Session};
use crate::{Result, save};

#[derive(Subcommand)]
pub enum Command {
    /// Show the libraries with the SHA-1 of their code, and the machines on which they differ.
    #[command(alias = "show")]
    List {
        /// Show the code instead.
        #[arg(long)]
        code: bool,
    },
    /// Load a library.
    Load {
        /// The file with its code.
        file: PathBuf,
        /// Also if other code has its name.
        #[arg(long)]
        replace: bool,
        #[command(flatten)]
        consent: Consent,
    },
    /// Delete a library.
    Delete {
        /// Its name.
        library: String,
        #[command(flatten)]
        consent: Consent,
    },
}

/// The code of each library, by its name.
pub type Codes = BTreeMap<String, Vec<u8>>;

pub fn read(session: &Session, address: &Address) -> Result<Codes> {
    let library = |fields: &Value| {
        let field = |name| {
            fields.items().as_chunks::<2>().0.iter().find(|pair| pair[0].text() == name).map(|pair| &pair[1])
        };
        Some((field("library_name")?.text(), bytes(field("library_code")?)))
    };
    Ok(session.call(address, &["FUNCTION", "LIST", "WITHCODE"])?.items().iter().filter_map(library).collect())
}

pub fn entries(setup: &Setup) -> Result<Entries> {
    describe(setup, |code| sha1_smol::Sha1::from(code).digest().to_string())
}

fn describe(setup: &Setup, show: impl Fn(&[u8]) -> String) -> Result<Entries> {
    Ok(setup.libraries.as_ref()?.iter().map(|(name, code)| (name.clone(), show(code))).collect())
}

fn command_for(name: &str, code: Option<&Vec<u8>>) -> Words {
    match code {
        Some(code) => words(&[&b"FUNCTION"[..], b"LOAD", b"REPLACE", code]),
        None => words(&["FUNCTION", "DELETE", name]),
    }
}

/// Loads a library on the masters of a process, or deletes it. One core does that for all, unless they have not met yet or
/// the server is an older one.
pub fn put(session: &Session, setup: &Setup, name: &str, code: Option<&Vec<u8>>) -> Result<()> {
    for core in setup.cores() {
        if session.call(&core, &["INFO", "replication"])?.text().contains("role:master")
            && read(session, &core)?.get(name) != code
        {
            match send(&mut session.connect(&core, session.patience)?, &command_for(name, code)) {
                // The process follows a master as a whole.
                Err(why) if why.contains("READONLY") => {}
                outcome => _ = outcome?,
            }
        }
    }
    Ok(())
}

pub(super) fn run(session: &mut Session, machines: &Machines, command: &Command) -> Result<()> {
    let (name, code, replace, consent) = match command {
        Command::List { code: false } => return machines.show("libraries", entries),
        Command::List { code: true } => {
            return machines.show("libraries", |setup| describe(setup, text));
        }
        Command::Load { file, replace, consent } => {
            let code = std::fs::read(file).map_err(failed(file)).map_err(unchanged)?;
            let name =
                Engine::library_name(&code).map_err(|why| unchanged(format!("{}: {why}", file.display())))?;
            (name, Some(code), *replace, *consent)
        }
        Command::Delete { library, consent } => (library.clone(), None, true, *consent),
    };
    let code = code.as_ref();
    let plan = |setup: &Setup| {
        let verb = match (setup.libraries.as_ref()?.get(&name), code) {
            (old, new) if old == new => return Ok(String::new()),
            (None, _) => "load",
            (_, None) => "delete",
            _ if replace => "replace",
            _ => {
                return Err(format!(
                    "{} has another library {name}. To replace it, add --replace.",
                    setup.address
                ));
            }
        };
        code.map_or(Ok(()), |code| try_out(setup, code))
            .map_err(|why| format!("{}: {why}", setup.address))?;
        edit::check_permission(
            &mut session.connect(&setup.address, session.patience)?,
            &command_for(&name, code),
        )?;
        Ok(format!("{verb} the library {name}"))
    };
    let summaries: Vec<String> =
        machines.reached.iter().map(plan).collect::<Result<_>>().map_err(unchanged)?;
    if !edit::propose(machines, summaries.into_iter(), consent)? {
        return Ok(());
    }
    put_everywhere(session, machines, &name, code)?;
    let lags = |session: &Session, setup: &Setup| {
        !setup.cores().all(|core| read(session, &core).is_ok_and(|it| it.get(&name) == code))
    };
    let again = |why| format!("{why}\nThe change is incomplete. Run the same command again.");
    // The replicas of a machine that was not reached would be waited for in vain.
    if machines.missed.is_empty() {
        let lagging = |session: &Session| machines.reached.iter().find(|setup| lags(session, setup));
        let state = |setup: &Setup| format!("{} has not got the change from its master", setup.address);
        session.wait(|session, _| Ok(lagging(session).map(state))).map_err(again)?;
    }
    save::masters_where(session, Node::answers).map_err(again)?;
    edit::say_done(machines);
    Ok(())
}

/// A master may refuse writes for now, as when its memory is full. The others then take the change back.
fn put_everywhere(session: &Session, machines: &Machines, name: &str, code: Option<&Vec<u8>>) -> Result<()> {
    for (at, setup) in machines.reached.iter().enumerate() {
        let Err(why) = put(session, setup, name, code) else { continue };
        let undo = |setup: &Setup| put(session, setup, name, setup.libraries.as_ref()?.get(name));
        return Err(edit::after_undo(
            why,
            machines.reached[..=at].iter().filter_map(|setup| undo(setup).err()),
        ));
    }
    Ok(())
}

/// Loads `code` here, beside the libraries of a machine. That finds errors, and functions whose names are taken.
fn try_out(setup: &Setup, code: &[u8]) -> Result<()> {
    let memory_limit = config::Config::default().limits.lua_memory_limit;
    let redis: &'static str = setup.info.text("redis_version").to_owned().leak();
    let redis_number =
        redis.split('.').take(3).fold(0, |number, part| number << 8 | part.parse().unwrap_or(0));
    let version = Version { redis, redis_number, server: "ringmaster" };
    let mut engine = Engine::new(Settings { version, memory_limit, seed: 0 });
    for code in setup.libraries.as_ref()?.values().map(Vec::as_slice).chain([code]) {
        let start = Instant::now();
        let library = engine.load_library(code, &mut |_| match start.elapsed().as_secs() {
            0 => Answer::Continue,
            _ => Answer::Kill("ERR FUNCTION LOAD timeout"),
        })?;
        engine.add_libraries(vec![library], true)?;
    }
    Ok(())
}
