//! Strings as a type of value: their counterpart to the items of [`ValueType`](super::ValueType).

use bytes::Bytes;

use super::int::{self, IntText};
use crate::frozen::string::FrozenString;
use crate::serialize::reader::{Read, Reader, Text};
use crate::serialize::rewrite::{CommandBuilder, bytes_max};
use crate::serialize::writer::Writer;
use crate::slab;
use crate::value::{StrRef, Value};

pub(crate) const NAME: &str = "string";
pub(crate) const OBJECT_TYPE: u32 = 0;
pub(crate) const KEYSIZES_NAME: Option<&str> = Some("strings_sizes");

/// Maximum length in bytes of strings with the encoding `embstr` (Redis: `OBJ_ENCODING_EMBSTR_SIZE_LIMIT`).
const EMBSTR_MAX: usize = 44;

/// The encoding of a string that was not modified in place.
pub(crate) fn encoding_name(string: StrRef<'_>) -> &'static str {
    match string {
        StrRef::Int(_) => "int",
        StrRef::Bytes(bytes) if bytes.len() <= EMBSTR_MAX => "embstr",
        StrRef::Bytes(_) | StrRef::Blob(_) => "raw",
    }
}

/// The bytes of allocated memory outside the entry.
pub(crate) fn memory_bytes(string: StrRef<'_>) -> usize {
    match string {
        StrRef::Int(_) | StrRef::Bytes(_) => 0,
        StrRef::Blob(blob) => slab::footprint(blob.len()),
    }
}

/// A copy. A long string shares its buffer with the copy until one of them is changed.
pub(crate) fn copy(string: StrRef<'_>) -> Value<'static> {
    match string {
        StrRef::Int(number) => Value::Int(number),
        StrRef::Bytes(_) | StrRef::Blob(_) => Value::Blob(string.to_bytes()),
    }
}

/// Reads a string in the RDB format. It gets the same encoding as after SET.
pub(crate) fn load(reader: &mut Reader<'_>) -> Read<Value<'static>> {
    Ok(match reader.text()? {
        Text::Int(number) => Value::Int(number),
        Text::Bytes(bytes) => match int::from_text(&bytes) {
            Some(number) => Value::Int(number),
            None => Value::Blob(Bytes::from(bytes.into_owned())),
        },
    })
}

/// Writes the commands for the string at `key`. Those of a long one only refer to its pieces.
pub(crate) fn rewrite(string: StrRef<'_>, key: &[u8], out: &mut Writer) {
    if string.len() <= bytes_max() {
        return CommandBuilder::of("SET")
            .bytes(key)
            .bytes(string.as_bytes(&mut IntText::default()))
            .write(out);
    }
    let text = FrozenString::of(&string.to_bytes());
    for from in (0..string.len()).step_by(bytes_max()) {
        let piece = from..string.len().min(from + bytes_max());
        CommandBuilder::of(if from == 0 { "SET" } else { "APPEND" }).bytes(key).write_head(piece.len(), out);
        out.piece(text.clone(), piece);
        out.raw(b"\r\n");
    }
}
