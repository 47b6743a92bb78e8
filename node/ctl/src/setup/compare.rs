//! Finds what is not the same on all machines.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::{Setup, Subject, libraries, settings, text, users};
use crate::console::some_of;

/// Things of one kind by their names, each as a text that is equal if they are.
pub(super) type Entries = BTreeMap<String, String>;

/// A value, or its absence, and the machines that have it.
type Variant<'a> = (Option<&'a str>, Vec<String>);

pub struct Difference {
    pub subject: Subject,
    /// The machines that differ from the majority.
    pub machines: Vec<String>,
    /// A sentence without secrets.
    pub text: String,
}

/// The variants of each name, the most common first.
pub(super) fn variants<'a>(all: &'a [(&Setup, Entries)]) -> BTreeMap<&'a str, Vec<Variant<'a>>> {
    let of_name = |name: &'a String| {
        let mut variants: Vec<Variant<'a>> = Vec::new();
        for (setup, entries) in all {
            let (value, machine) = (entries.get(name).map(String::as_str), setup.address.to_string());
            match variants.iter_mut().find(|(other, _)| *other == value) {
                Some((_, machines)) => machines.push(machine),
                None => variants.push((value, vec![machine])),
            }
        }
        variants.sort_by_key(|(value, machines)| (Reverse(machines.len()), value.is_none()));
        (name.as_str(), variants)
    };
    BTreeSet::from_iter(all.iter().flat_map(|(_, entries)| entries.keys())).into_iter().map(of_name).collect()
}

impl Subject {
    const ALL: [Subject; 5] =
        [Subject::Safeguard, Subject::Setting, Subject::User, Subject::Library, Subject::Index];

    fn is_setting(self) -> bool {
        matches!(self, Subject::Safeguard | Subject::Setting)
    }

    fn noun(self) -> &'static str {
        match self {
            Subject::Safeguard | Subject::Setting => "setting",
            Subject::User => "user",
            Subject::Library => "function library",
            Subject::Index => "search index",
        }
    }
}

impl Setup {
    /// `None` if they are unknown.
    fn entries(&self, subject: Subject) -> Option<Entries> {
        match subject {
            _ if self.is_witness() && subject != Subject::User => None,
            Subject::Safeguard | Subject::Setting => {
                let settings =
                    self.settings.iter().filter(|(name, _)| settings::subject_of(name) == Some(subject));
                Some(settings.map(|(name, value)| (name.clone(), value.clone())).collect())
            }
            Subject::User => users::entries(self).ok(),
            Subject::Library => libraries::entries(self).ok(),
            Subject::Index => {
                let commands = self.indexes.as_ref().ok().filter(|all| all.iter().all(|it| it.len() > 2))?;
                Some(commands.iter().map(|it| (text(&it[1]), text(&it[2..].join(&b' ')))).collect())
            }
        }
    }

    pub fn names(&self, subject: Subject) -> Vec<String> {
        self.entries(subject).unwrap_or_default().into_keys().collect()
    }

    /// The users, libraries and indexes of this process that `other` lacks or has in another form, as `the user app`.
    pub fn lacking_in(&self, other: &Setup) -> Vec<String> {
        let mut lacking = BTreeSet::new();
        for subject in Subject::ALL.into_iter().filter(|subject| !subject.is_setting()) {
            let names = match (self.entries(subject), other.entries(subject)) {
                _ if other.is_witness() && subject != Subject::User => continue,
                (Some(own), Some(theirs)) => {
                    own.into_iter().filter(|(name, it)| theirs.get(name) != Some(it)).map(|it| it.0).collect()
                }
                _ if subject == Subject::Index => {
                    let theirs = other.index_names();
                    self.index_names().into_iter().filter(|name| !theirs.contains(name)).collect()
                }
                (own, _) => Vec::from_iter(own.unwrap_or_default().into_keys()),
            };
            lacking.extend(names.iter().map(|name| format!("the {} {name}", subject.noun())));
        }
        lacking.into_iter().collect()
    }
}

/// What differs between these processes, apart from the settings that each machine has for itself.
pub fn differences(setups: &[Setup]) -> Vec<Difference> {
    let mut found = Vec::new();
    for subject in Subject::ALL {
        let all = Vec::from_iter(setups.iter().filter_map(|setup| Some((setup, setup.entries(subject)?))));
        for (name, mut variants) in variants(&all) {
            // Another version of the server may not have the directive.
            variants.retain(|(value, _)| value.is_some() || !subject.is_setting());
            if variants.len() < 2 {
                continue;
            }
            let is_shown = subject.is_setting() && config::is_secret(name.as_bytes()) != Some(true);
            let mut forms = ["one form"].into_iter();
            let parts = Vec::from_iter(variants.iter().map(|(value, machines)| match value {
                None => format!("missing on {}", some_of(machines)),
                Some(value) if is_shown => format!("'{value}' on {}", some_of(machines)),
                Some(_) => format!("{} on {}", forms.next().unwrap_or("another"), some_of(machines)),
            }));
            let text = format!("The {} {name} differs: {}.", subject.noun(), parts.join("; "));
            let machines = variants.into_iter().skip(1).flat_map(|(_, machines)| machines).collect();
            found.push(Difference { subject, machines, text });
        }
    }
    found
}
