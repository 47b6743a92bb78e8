//! Tables that are used only by the names of their fields, such as `{key = KEYS[1], ttl = ARGV[1]}` or a table of helper
//! functions. Each field is followed like a variable, which all tables from one place in the text share.

use super::{Argument, Reader, Role, Site, Table, UNKNOWN, Value};

/// The usual functions of [`Value::Library`] that have one result.
const ONE_RESULT: &str =
    "encode decode pack abs ceil floor fmod max min pow random format len lower rep sub upper";

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Record {
    pub(super) site: Site,
    /// It may still be there in a later call, which declares other keys.
    is_kept: bool,
}

impl<'a> Reader<'_, 'a> {
    pub(super) fn record(
        &mut self,
        site: Site,
        names: &[&'a str],
        values: &[Value<'a>],
    ) -> Option<Value<'a>> {
        let record = Value::Record(Record { site, is_kept: self.outlives_call() });
        names
            .iter()
            .zip(values)
            .try_for_each(|(name, value)| self.set_field(record, name, value.first()?))?;
        Some(record)
    }

    /// `table.name`
    pub(super) fn field(&mut self, table: Value<'a>, name: &'a str) -> Option<Value<'a>> {
        Some(match (table, name) {
            (Value::Record(record), _) => self.variable_of(record, name, Value::Nil)?.1,
            (Value::Redis, "call" | "pcall") => Value::RedisCall,
            (Value::Redis, "register_function") => Value::RegisterFunction,
            (Value::Redis, _) => UNKNOWN,
            (Value::Table(table, _), _) => table.element(UNKNOWN),
            (Value::TableLibrary, "getn") => Value::Getn,
            (Value::TableLibrary, "insert") => Value::Insert,
            (Value::TableLibrary, "remove") => Value::Remove,
            (Value::TableLibrary, "sort") => Value::Sort,
            (Value::TableLibrary, "concat") => Value::Inspect,
            (Value::Library, _) if ONE_RESULT.split(' ').any(|known| known == name) => Value::Inspect,
            // Lua 5.1 has none, so scripts write `table.unpack or unpack`.
            (Value::TableLibrary, "unpack") => Value::Unpack,
            _ => self.escape_all(&[table])?,
        })
    }

    pub(super) fn set_field(&mut self, table: Value<'a>, name: &'a str, value: Value<'a>) -> Option<()> {
        let is_key = matches!(value.if_any(), Value::Plain(Argument::Key(_)));
        match table {
            Value::Record(record) => {
                let is_kept = self.role == Role::Stored || record.is_kept && self.role != Role::Loading;
                // The field may be read before this assignment has run.
                let value = if is_kept { self.escape_all(&[value])? } else { value.or_nil() };
                let variable = self.variable_of(record, name, value)?;
                self.change(variable, value)
            }
            Value::Table(Table::Collected, site) if !is_key && self.is_thorough => {
                self.records.insert(site);
                Some(())
            }
            _ => self.insert(table, value),
        }
    }

    /// The first use of a field declares it with `value`.
    fn variable_of(
        &mut self,
        record: Record,
        name: &'a str,
        value: Value<'a>,
    ) -> Option<(&'a str, Value<'a>)> {
        if !self.fields.contains_key(&(record, name)) {
            // Nil could be widened to a key by code that also runs in a call, and the library could keep that key.
            let value = if record.is_kept && value == Value::Nil { UNKNOWN } else { value };
            let value = self.widened(name.as_ptr().addr(), value)?;
            self.fields.insert((record, name), value);
        }
        self.fields.get_key_value(&(record, name)).map(|((_, declared), value)| (*declared, *value))
    }
}
