//! Gives a new machine the users, the libraries and the indexes of an old one.

use client::{Value, encode_command};

use super::{Setup, Words, libraries, send, users, words};
use crate::Result;
use crate::survey::{Address, Session};

/// Adds to the process at `to` what it lacks, and replaces what it has in another form. It should not have joined yet: a
/// replica takes libraries and indexes only from its master.
pub fn copy(session: &Session, from: &Setup, to: &Address) -> Result<()> {
    let target = Setup::read(session, to)?;
    // The members of a group get them with their keys.
    if target.setting("cluster-layout") != "replicated" {
        for (name, code) in from.libraries.as_ref()? {
            libraries::put(session, &target, name, Some(code))?;
        }
        copy_indexes(session, from, &target)?;
    }
    copy_users(session, from, to)
}

fn copy_indexes(session: &Session, from: &Setup, target: &Setup) -> Result<()> {
    let (Ok(commands), Ok(present)) = (&from.indexes, &target.indexes) else { return Ok(()) };
    // Those of an older server come with the first full synchronization.
    if commands.iter().all(|command| command.len() == 2 || present.contains(command)) {
        return Ok(());
    }
    let mut admin = session.connect(&target.address, session.patience)?;
    let mut run = |command: &Words| match send(&mut admin, command) {
        // It has joined, so it has the indexes of its masters, or cannot search anyway.
        Err(why) if why.contains("READONLY") || why.contains("must have all slots") => Ok(()),
        outcome => outcome.map(drop),
    };
    let is_index = |command: &Words| command[0].eq_ignore_ascii_case(b"FT.CREATE");
    for command in commands {
        if !is_index(command) {
            run(&[&words(&["FT.ALIASUPDATE"]), &command[1..]].concat())?;
        } else if !present.contains(command) {
            if present.iter().any(|other| is_index(other) && other[1] == command[1]) {
                run(&words(&[&b"FT.DROPINDEX"[..], &command[1]]))?;
            }
            run(command)?;
        }
    }
    Ok(())
}

pub fn copy_users(session: &Session, from: &Setup, to: &Address) -> Result<()> {
    let target = &Setup::read(session, to)?;
    let present = target.users.as_ref()?;
    let differs =
        |user: &acl::User| present.get(user.name()).map(|it| users::rules(it)) != Some(users::rules(user));
    let commands = Vec::from_iter(
        from.users.as_ref()?.iter().filter(|user| differs(user)).map(|user| users::definition(user)),
    );
    if commands.is_empty() {
        return Ok(());
    }
    let (mut admin, save) =
        (session.connect(&target.address, session.patience)?, users::save_command(target));
    // In one write, because the next run could not tell that an interruption has left the users unsaved.
    admin.send(&Vec::from_iter(commands.iter().chain(&save).flat_map(|command| encode_command(command))))?;
    for _ in &commands {
        if let Value::Error(why) = admin.receive()? {
            return Err(format!("{} refuses ACL SETUSER: {why}", target.address));
        }
    }
    let why = match save.map(|_| admin.receive()).transpose()? {
        None => "it has neither a configuration file nor an aclfile".to_owned(),
        Some(Value::Error(why)) => why,
        Some(_) => return Ok(()),
    };
    say!(
        "Warning: {} cannot save its users ({why}). Add them to its configuration before it restarts.",
        target.address
    );
    Ok(())
}
