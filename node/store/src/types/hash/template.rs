//! Decodes the compact hashes of Redis 8.10, whose field names are stored apart from their values. A file has each
//! list of names once, as a template with a number; a payload has the names before the values. They
//! become ordinary hashes.

use std::collections::HashMap;

use crate::types::hash::{ALL, Expiry};
use crate::types::{Hash, Limits};

use crate::serialize::decode::listpack;
use crate::serialize::format::kind;
use crate::serialize::reader::{Read, ReadError, Reader, Text};

const MALFORMED: ReadError = ReadError::Malformed("a malformed compact hash");

/// The forms of the names in a payload.
const NAMES_PACKED: u64 = 0;
const NAMES_COUNTED: u64 = 1;

/// The templates of a file.
#[derive(Default)]
pub struct Templates(HashMap<u64, Vec<Vec<u8>>>);

impl Templates {
    /// Reads a template.
    pub fn read(&mut self, reader: &mut Reader<'_>) -> Read<()> {
        let (number, names) = (reader.length()?, texts(reader.length()?, reader)?);
        self.0
            .insert(number, names)
            .map_or(Ok(()), |_| Err(ReadError::Malformed("a template that stands twice")))
    }

    /// Reads a whole hash of this type.
    pub(super) fn read_hash(&self, kind: u8, reader: &mut Reader<'_>, limits: &Limits) -> Read<Hash> {
        let template =
            |number| self.0.get(&number).ok_or(ReadError::Malformed("a hash without its template"));
        match kind {
            kind::HASH_TEMPLATE_LISTPACK => hash(&own_names(reader)?, &packed_values(reader)?.1, limits),
            kind::HASH_TEMPLATE_LISTPACK_REF => {
                let (number, values) = packed_values(reader)?;
                hash(template(number)?, &values, limits)
            }
            kind::HASH_TEMPLATE_ARRAY => {
                let names = own_names(reader)?;
                hash(&names, &texts(names.len() as u64, reader)?, limits)
            }
            _ => {
                let names = template(reader.length()?)?;
                hash(names, &texts(names.len() as u64, reader)?, limits)
            }
        }
    }
}

fn texts(count: u64, reader: &mut Reader<'_>) -> Read<Vec<Vec<u8>>> {
    (0..count).map(|_| reader.text().map(Text::into_vec)).collect()
}

fn own_names(reader: &mut Reader<'_>) -> Read<Vec<Vec<u8>>> {
    match reader.length()? {
        NAMES_PACKED => Ok(listpack(&reader.blob()?)?.iter().map(|(_, name)| name.to_vec()).collect()),
        NAMES_COUNTED => texts(reader.length()?, reader),
        _ => Err(MALFORMED),
    }
}

/// Reads a listpack with the number of a template and the values.
fn packed_values(reader: &mut Reader<'_>) -> Read<(u64, Vec<Vec<u8>>)> {
    let packed = listpack(&reader.blob()?)?;
    let number = packed.iter().next().and_then(|(_, first)| first.as_int()).ok_or(MALFORMED)?;
    Ok((number as u64, packed.iter().skip(1).map(|(_, value)| value.to_vec()).collect()))
}

fn hash(names: &[Vec<u8>], values: &[Vec<u8>], limits: &Limits) -> Read<Hash> {
    let mut hash = Hash::new();
    hash.convert_for_len(names.len(), limits);
    let are_new =
        names.iter().zip(values).all(|(name, value)| hash.set(name, value, Expiry::Never, ALL, limits));
    let is_valid = are_new && names.len() == values.len() && !names.is_empty();
    if is_valid { Ok(hash) } else { Err(MALFORMED) }
}
