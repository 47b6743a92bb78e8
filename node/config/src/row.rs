//! A directive: a row of the table used by the file parser, the command line, CONFIG GET, SET and REWRITE, and
//! `--help`.
//!
//! The rows are in `directives/`, with one file for each group. Most groups are a struct with typed fields, which the
//! server reads directly. The macro `group!` generates the field, its documentation and the row from the same lines,
//! so they cannot get out of step. A directive without effect has a row but no field; its value is stored by name,
//! only to be shown again.

use super::Config;
use super::kind::{Kind, Unit};
use super::value::Value;

/// A directive.
#[derive(Clone, Copy)]
pub struct Row {
    /// The main name, which CONFIG REWRITE writes.
    pub name: &'static str,
    /// An equivalent second name.
    pub alias: Option<&'static str>,
    /// The value type.
    pub kind: Kind,
    /// The default, as in a configuration file.
    pub default: &'static str,
    /// What it does, in whole sentences; see [`Row::description`].
    pub help: &'static str,
    /// The field; `None` if the value is only stored to be shown again.
    pub place: Option<FieldAccess>,
    /// Whether the directive has an effect.
    pub effect: Effect,
    /// Can be set only at startup, not by CONFIG SET.
    pub startup_only: bool,
    /// CONFIG GET shows it only for its exact name, not for patterns.
    pub hidden: bool,
    /// CONFIG SET needs `enable-protected-configs`.
    pub protected: bool,
    /// CONFIG SET rejects it while a data set is being loaded.
    pub not_while_loading: bool,
    /// The value is a secret: the log, SLOWLOG and MONITOR must not show it.
    pub secret: bool,
}

/// Access to the field with a directive's value.
#[derive(Clone, Copy)]
pub struct FieldAccess {
    /// Reads the field.
    pub read: fn(&Config) -> Value,
    /// Writes the field.
    pub write: fn(&mut Config, Value),
}

/// Whether a directive has an effect.
#[derive(Clone, Copy, PartialEq)]
pub enum Effect {
    /// It works as described in its help text.
    Full,
    /// It has no effect, for this reason. The server logs a warning if it is set.
    Never(&'static str),
}

impl Row {
    const fn new(name: &'static str, kind: Kind, default: &'static str) -> Row {
        Row {
            name,
            alias: None,
            kind,
            default,
            help: "",
            place: None,
            effect: Effect::Full,
            startup_only: false,
            hidden: false,
            protected: false,
            not_while_loading: false,
            secret: false,
        }
    }

    /// Sets the alias.
    pub const fn alias(self, alias: &'static str) -> Row {
        Row { alias: Some(alias), ..self }
    }
    /// Allows it only at startup.
    pub const fn fixed(self) -> Row {
        Row { startup_only: true, ..self }
    }
    /// Hides it from the patterns of CONFIG GET.
    pub const fn hidden(self) -> Row {
        Row { hidden: true, ..self }
    }
    /// Makes CONFIG SET require `enable-protected-configs`.
    pub const fn protected(self) -> Row {
        Row { protected: true, ..self }
    }
    /// Makes CONFIG SET reject it while loading.
    pub const fn not_while_loading(self) -> Row {
        Row { not_while_loading: true, ..self }
    }
    /// Marks the value as a secret, which logs must not show.
    pub const fn secret(self) -> Row {
        Row { secret: true, ..self }
    }
    /// Marks it as accepted without effect. The reason is part of a sentence.
    pub const fn without_effect(self, reason: &'static str) -> Row {
        Row { effect: Effect::Never(reason), ..self }
    }
    /// Connects the row with its field; used by `group!`.
    pub const fn at(self, help: &'static str, place: FieldAccess) -> Row {
        Row { help, place: Some(place), ..self }
    }

    /// What it does, or why it has no effect, for `--help` and `configuration.md`.
    pub fn description(&self) -> String {
        match self.effect {
            Effect::Full => self.help.trim().to_owned(),
            Effect::Never(reason) => format!("No effect: {reason}."),
        }
    }

    /// Whether `name` is the name or alias of this directive, ignoring case.
    pub fn is_called(&self, name: &str) -> bool {
        self.names().any(|known| known.eq_ignore_ascii_case(name))
    }

    /// The name and the alias, if any.
    pub fn names(&self) -> impl Iterator<Item = &'static str> + use<> {
        std::iter::once(self.name).chain(self.alias)
    }

    /// The current value of this directive in `config`.
    pub fn read(&self, config: &Config) -> Value {
        match self.place {
            Some(place) => (place.read)(config),
            None => config.ineffective.get(self.name).cloned().unwrap_or_else(|| self.default_value()),
        }
    }

    /// Stores a value that was parsed by this row's kind.
    pub fn write(&self, config: &mut Config, value: Value) {
        match self.place {
            Some(place) => (place.write)(config, value),
            None if value == self.default_value() => drop(config.ineffective.remove(self.name)),
            None => drop(config.ineffective.insert(self.name, value)),
        }
    }

    /// The parsed default.
    pub fn default_value(&self) -> Value {
        self.kind.parse_default(self.default)
    }
}

/// A directive with the values `yes` and `no`.
pub const fn yes_no(name: &'static str, default: &'static str) -> Row {
    Row::new(name, Kind::Bool, default)
}
/// An integer from `min` to `max`.
pub const fn number(name: &'static str, min: i128, max: i128, default: &'static str) -> Row {
    Row::new(name, Kind::Int { min, max, unit: Unit::Decimal }, default)
}
/// Bytes, with an optional unit: `1k` is 1000, `1kb` is 1024.
pub const fn memory(name: &'static str, min: i128, max: i128, default: &'static str) -> Row {
    Row::new(name, Kind::Int { min, max, unit: Unit::Memory }, default)
}
/// One of the given words.
pub const fn one_of(name: &'static str, words: &'static [&'static str], default: &'static str) -> Row {
    Row::new(name, Kind::Choice(words), default)
}
/// A string; the empty string is a normal value.
pub const fn text(name: &'static str, default: &'static str) -> Row {
    Row::new(name, Kind::Text { check: |_| Ok(()), unset: false }, default)
}
/// A string with a validation function.
pub const fn checked(name: &'static str, default: &'static str, check: super::checks::Check) -> Row {
    Row::new(name, Kind::Text { check, unset: false }, default)
}
/// A string that is unset when empty. CONFIG REWRITE then removes its line.
pub const fn optional(name: &'static str) -> Row {
    Row::new(name, Kind::Text { check: |_| Ok(()), unset: true }, "")
}
/// An optional string with a validation function.
pub const fn optional_checked(name: &'static str, check: super::checks::Check) -> Row {
    Row::new(name, Kind::Text { check, unset: true }, "")
}
/// A directive with its own syntax.
pub const fn special(name: &'static str, kind: Kind, default: &'static str) -> Row {
    Row::new(name, kind, default)
}

/// The largest port number.
pub const PORT_MAX: i128 = u16::MAX as i128;
/// The limits of Redis's integer types, which appear in its error texts.
pub const INT_MAX: i128 = i32::MAX as i128;
/// See [`INT_MAX`].
pub const INT_MIN: i128 = i32::MIN as i128;
/// See [`INT_MAX`].
pub const UINT_MAX: i128 = u32::MAX as i128;
/// See [`INT_MAX`].
pub const LONG_MAX: i128 = i64::MAX as i128;
/// See [`INT_MAX`].
pub const ULONG_MAX: i128 = u64::MAX as i128;

/// Defines a group of directives: a struct with a public field for each, and `ROWS`. Entries have the form `/// help`
/// `field: type = row;`. The help text is also the documentation of the field.
macro_rules! group {
    ($(#[doc = $about:literal])+ $Group:ident in config.$path:ident;
     $($(#[doc = $help:literal])+ $field:ident: $type:ty = $row:expr;)+) => {
        $(#[doc = $about])+
        #[derive(Clone, Debug, Default)]
        pub struct $Group {
            $($(#[doc = $help])+ pub $field: $type,)+
        }

        /// The directives of this group.
        pub(in crate) const ROWS: &[$crate::row::Row] = &[
            $($row.at(concat!($($help),+), $crate::row::FieldAccess {
                read: |config| $crate::value::Field::read(&config.$path.$field),
                write: |config, value| $crate::value::Field::write(&mut config.$path.$field, value),
            }),)+
        ];
    };
}
pub(super) use group;
