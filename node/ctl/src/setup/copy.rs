//! Gives a new machine the users and the libraries of an old one.

use client::{Value, encode_command};

use super::{Setup, libraries, users};
use crate::Result;
use crate::survey::{Address, Session};

/// Adds to the process at `to` what it lacks, and replaces what it has in another form. It should not have joined yet: a
/// replica takes libraries only from its master.
pub fn copy(session: &Session, from: &Setup, to: &Address) -> Result<()> {
    let target = Setup::read(session, to)?;
    // The members of a group get them with their keys.
    if target.setting("cluster-layout") != "replicated" {
        for (name, code) in from.libraries.as_ref()? {
            libraries::put(session, &target, name, Some(code))?;
        }
    }
    copy_users(session, from, to)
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
