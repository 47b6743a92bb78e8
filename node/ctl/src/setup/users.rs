//! `acl`. A change sends the whole definition of a user, so it can be repeated, and it sends passwords only as hashes.

use acl::{Defaults, User, Users};
use clap::Subcommand;

use super::compare::Entries;
use super::edit::{self, Edit, Options};
use super::{Machines, Setup, Words, bytes, settings, text, words};
use crate::Result;
use crate::console::unchanged;
use crate::survey::{Address, Session};

#[derive(Subcommand)]
pub enum Command {
    /// Show users, and the machines on which they differ.
    #[command(aliases = ["show", "get", "getuser"])]
    List {
        /// Only these users.
        names: Vec<String>,
    },
    /// Create or change a user, and save the users.
    #[command(alias = "set")]
    Setuser {
        /// The user.
        name: String,
        /// Rules as for ACL SETUSER. Begin with 'reset' to make the user the same on all machines.
        #[arg(allow_hyphen_values = true)]
        rules: Vec<String>,
        #[command(flatten)]
        options: Options,
    },
    /// Delete users, and save the others.
    #[command(alias = "delete")]
    Deluser {
        /// The users.
        #[arg(required = true)]
        names: Vec<String>,
        #[command(flatten)]
        options: Options,
    },
}

pub fn read(session: &Session, address: &Address) -> Result<Users> {
    let lines = Vec::from_iter(session.call(address, &["ACL", "LIST"])?.items().iter().map(bytes));
    Users::default().load(&lines.join(&b'\n'), &format!("ACL LIST of {address}"), Defaults::default())
}

/// The rules that define `user`, with its passwords in order, and each selector once and as one word.
pub fn rules(user: &User) -> Words {
    let (mut own, mut selectors): (Words, Words) = Default::default();
    for word in user.describe().split(|byte| *byte == b' ').skip(2) {
        match selectors.last_mut() {
            Some(selector) if !word.starts_with(b"(") => selector.extend([b" ", word].concat()),
            None if !word.starts_with(b"(") => own.push(word.to_vec()),
            _ => selectors.push(word.to_vec()),
        }
    }
    own[user.flags().count()..][..user.password_hashes().len()].sort();
    selectors.sort();
    selectors.dedup();
    [own, selectors].concat()
}

/// The command that makes a user like this one.
pub fn definition(user: &User) -> Words {
    [words(&[&b"ACL"[..], b"SETUSER", user.name(), b"reset"]), rules(user)].concat()
}

pub fn entries(setup: &Setup) -> Result<Entries> {
    Ok(setup.users.as_ref()?.iter().map(|user| (text(user.name()), text(&rules(user).join(&b' ')))).collect())
}

/// The command that writes the users to the file from which they are loaded.
pub fn save_command(setup: &Setup) -> Option<Words> {
    if setup.setting("aclfile").is_empty() {
        settings::rewrite_command(setup)
    } else {
        Some(words(&["ACL", "SAVE"]))
    }
}

pub(super) fn run(session: &Session, machines: &Machines, command: &Command) -> Result<()> {
    let (names, rules, options) = match command {
        Command::List { names } => {
            let has = |setup, name| entries(setup).is_ok_and(|users| users.contains_key(name));
            if let Some(name) =
                names.iter().find(|name| !machines.reached.iter().any(|setup| has(setup, *name)))
            {
                return Err(format!("There is no user '{name}'."));
            }
            let is_wanted = |(name, _): &(String, String)| names.is_empty() || names.contains(name);
            return machines
                .show("users", |setup| Ok(entries(setup)?.into_iter().filter(is_wanted).collect()));
        }
        Command::Setuser { name, rules, options } => (std::slice::from_ref(name), Some(&rules[..]), options),
        Command::Deluser { names, options } => (&names[..], None, options),
    };
    let own = session.call(&machines.reached[0].address, &["ACL", "WHOAMI"]).map_err(unchanged)?.text();
    if edit::apply(session, machines, *options, |setup| plan(machines, setup, &own, names, rules))? {
        edit::say_done(machines);
    }
    Ok(())
}

/// Applies `rules` to the users with these `names`, or deletes them. `own` is the user of the tool.
fn plan(
    machines: &Machines,
    setup: &Setup,
    own: &str,
    names: &[String],
    rules: Option<&[String]>,
) -> Result<Edit> {
    let (mut users, mut edit) = (setup.users.clone()?, Edit::default());
    let defaults = Defaults { all_channels: setup.setting("acl-pubsub-default") == "allchannels" };
    for name in names {
        let state = |users: &Users| users.get(name.as_bytes()).map(|user| definition(user));
        let old = state(&users);
        match rules {
            _ if !acl::check_name(name.as_bytes()) => {
                return Err("A user name cannot have spaces.".to_owned());
            }
            Some(rules) => set(&mut users, name, rules, defaults)?,
            None if name.as_bytes() == acl::DEFAULT => {
                return Err("The default user cannot be deleted.".to_owned());
            }
            None => _ = users.remove(name.as_bytes()),
        }
        let (new, deletion) = (state(&users), || words(&["ACL", "DELUSER", name]));
        let verb = match (&old, &new) {
            _ if old == new => continue,
            (None, _) => "create",
            (_, None) => "delete",
            _ => "change",
        };
        edit.summary.push(format!("{verb} the user {name}"));
        edit.steps.push((new.unwrap_or_else(deletion), old.unwrap_or_else(deletion)));
    }
    let is_usable =
        |user: &User| user.is_enabled() && (user.needs_no_password() || user.password_hashes().len() > 0);
    let stays =
        users.get(own.as_bytes()).is_some_and(|user| is_usable(user) && may_run(user, "ACL SETUSER name"));
    if !stays && names.iter().any(|name| name == own) {
        return Err(format!("That would lock out {own}, the user of this command. Run it as another user."));
    }
    edit.saves.extend(save_command(setup));
    edit.harm.extend(harm_to_replicas(machines, setup, &users, &[]));
    Ok(edit)
}

fn set(users: &mut Users, name: &str, rules: &[String], defaults: Defaults) -> Result<()> {
    let mut rules = Vec::from_iter(rules.iter().map(String::as_bytes));
    loop {
        match users.set(name.as_bytes(), &rules, defaults) {
            // An earlier run has removed it.
            Err(acl::SetError::Rule(rule, acl::RuleError::NoSuchPassword)) if rules.contains(&&rule[..]) => {
                let last = rules.iter().rposition(|other| *other == rule);
                rules.remove(last.expect("it is there"));
            }
            outcome => return outcome.map_err(|error| error.to_string()),
        }
    }
}

fn may_run(user: &User, command: &str) -> bool {
    let words = Vec::from_iter(command.split(' ').map(str::as_bytes));
    let args = commands::Args::new(&words);
    commands::table::CommandRef::resolve(&args).is_ok_and(|command| user.check(&command, &args).is_ok())
}

/// Whether another machine can replicate this one now, but could not with these `users` and new `settings`.
/// That would show only when its link is next interrupted.
pub(super) fn harm_to_replicas(
    machines: &Machines,
    setup: &Setup,
    users: &Users,
    settings: &[(&str, &str)],
) -> Option<String> {
    let admits = |users: &Users, other: &Setup, settings: &[(&str, &str)]| {
        let get =
            |name| settings.iter().find(|pair| pair.0 == name).map_or(other.setting(name), |pair| pair.1);
        let uses_own = get("masterauth").is_empty() && !other.info.text("group_id").is_empty();
        let (name, password) = (get("masteruser"), get(if uses_own { "requirepass" } else { "masterauth" }));
        let name = if name.is_empty() || password.is_empty() { acl::DEFAULT } else { name.as_bytes() };
        users.authenticate(name, password.as_bytes()).is_some_and(|user| may_run(user, "PSYNC ? -1"))
    };
    let old = setup.users.as_ref().ok()?;
    let locked_out = machines
        .reached
        .iter()
        .filter(|other| other.address != setup.address)
        .find(|other| admits(old, other, &[]) && !admits(users, other, settings))?;
    Some(format!(
        "{} could no longer log in to replicate or to move slots. Add the new password first, then set masterauth, and \
         remove the old password last; or set requirepass and masterauth together.",
        locked_out.address
    ))
}
