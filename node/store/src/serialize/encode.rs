//! Encodes a value of any type in the RDB format, incrementally.
//!
//! The type numbers are chosen so that Redis 7.0 can read every value that it supports
//! (`node/docs/design.md`). Packed hashes and sorted sets are written as listpacks, lists as their nodes,
//! packed sets member by member, and streams without the timestamps added in 7.2. Only hashes with fields
//! that expire need a type that Redis 7.0 does not know: that of Redis 7.4 or that of Valkey 9.
//!
//! A large value takes several calls of [`Encoder::step`]. If the value may change between them, they must get a
//! [`Frozen`](crate::Frozen) copy.

use super::format::{Family, RdbType, kind};
use super::writer::Writer;
use crate::types::{self, ValueType, with_collections};
use crate::{EntryRef, ValueRef};

/// The type number for the value of `entry`.
pub fn kind_of(entry: EntryRef<'_>, family: Family) -> u8 {
    match entry.value().rdb_type(family) {
        RdbType::Builtin(kind) => kind,
        RdbType::Module(_) => kind::MODULE_2,
    }
}

/// The progress of encoding a value.
#[derive(Default)]
pub struct Encoder {
    position: Position,
    family: Family,
}

impl Encoder {
    /// Begins a value for servers of this family.
    pub fn new(family: Family) -> Encoder {
        Encoder { position: Position::Start, family }
    }

    /// Writes about `limit` bytes of the value, or more if a single part is longer. Returns true when the
    /// value is complete.
    pub fn step(&mut self, entry: EntryRef<'_>, limit: usize, out: &mut Writer) -> bool {
        let end = out.len().saturating_add(limit.max(1));
        while !matches!(self.position, Position::End) && out.len() < end {
            self.position =
                std::mem::take(&mut self.position).save_part(entry.value(), self.family, end, out);
        }
        matches!(self.position, Position::End)
    }
}

/// Writes the next part of a collection. The value of a module begins with the module's ID.
fn save_collection<T: ValueType>(
    value: &T,
    from: Option<T::SavePosition>,
    family: Family,
    end: usize,
    out: &mut Writer,
) -> Option<T::SavePosition> {
    if from.is_none()
        && let RdbType::Module(id) = value.rdb_type(family)
    {
        out.length(id.0);
    }
    value.save_part(from, family, end, out)
}

macro_rules! define_position {
    ($($name:ident),*) => {
        /// Where the encoding of a value continues.
        #[derive(Default)]
        enum Position {
            #[default]
            Start,
            $($name(<types::$name as ValueType>::SavePosition),)*
            End,
        }

        impl Position {
            /// Writes the part of `value` at this position, and returns the next position.
            fn save_part(self, value: ValueRef<'_>, family: Family, end: usize, out: &mut Writer) -> Position {
                match value {
                    ValueRef::String(value) => {
                        out.value(value);
                        Position::End
                    }
                    $(ValueRef::$name(value) => {
                        let from = if let Position::$name(from) = self { Some(from) } else { None };
                        save_collection(value, from, family, end, out).map_or(Position::End, Position::$name)
                    })*
                }
            }
        }
    };
}

with_collections!(define_position);
