//! Decodes hashes from all their RDB types, with all formats of field expiries.

use super::{ALL, Expiry, Hash};
use crate::serialize::decode::{CollectionLoader, LoadContext, Loaded, capacity_for, listpack};
use crate::serialize::format::{
    FROM_REDIS_8_10, RdbType, VERSION, VERSION_REDIS_7_4, VERSION_VALKEY_MIN, kind,
};
use crate::serialize::reader::{Read, ReadError, Reader};
use crate::serialize::ziplist;
use crate::types::Limits;
use crate::types::int::IntText;
use crate::types::listpack::Listpack;

/// The expiry that Valkey writes for a field that does not expire.
pub(super) const NO_EXPIRY: i64 = -1;

/// The progress of decoding a hash.
pub struct HashLoader {
    layout: Layout,
    fields: CollectionLoader<(Hash, FieldExpiry)>,
}

/// How a hash is stored.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Layout {
    /// As a single packed string.
    Packed,
    /// As a compact hash of Redis 8.10.
    Template,
    /// Field by field.
    Fields,
    /// Field by field with absolute expiry times, as release candidates of Redis 7.4 wrote it.
    FieldsPreGa,
}

impl HashLoader {
    /// A loader for `rdb_type`, if that is a type of hashes in this version.
    pub(super) fn new(rdb_type: RdbType, version: u16) -> Option<HashLoader> {
        let RdbType::Builtin(kind) = rdb_type else { return None };
        let layout = match kind {
            kind::HASH_ZIPMAP | kind::HASH_ZIPLIST | kind::HASH_LISTPACK | kind::HASH_LISTPACK_EX => {
                Layout::Packed
            }
            kind::HASH_LISTPACK_EX_PRE_GA if version < VERSION_VALKEY_MIN => Layout::Packed,
            kind::HASH | kind::HASH_METADATA => Layout::Fields,
            // Some files with the version of Redis 7.0 contain this type too.
            kind::HASH_2 if version >= VERSION_VALKEY_MIN || version == VERSION => Layout::Fields,
            kind::HASH_2 if version >= VERSION_REDIS_7_4 => Layout::FieldsPreGa,
            kind::HASH_TEMPLATE_LISTPACK..=kind::HASH_TEMPLATE_ARRAY_REF
                if FROM_REDIS_8_10.contains(&version) =>
            {
                Layout::Template
            }
            _ => return None,
        };
        Some(HashLoader { layout, fields: CollectionLoader { kind, progress: None } })
    }

    pub(super) fn read_part(
        &mut self,
        reader: &mut Reader<'_>,
        context: LoadContext<'_>,
    ) -> Read<Loaded<Hash>> {
        let (layout, kind, limits) = (self.layout, self.fields.kind, context.limits);
        match layout {
            Layout::Packed => {
                let start = reader.position();
                FieldExpiry::begin(kind, reader)?;
                let loaded = reader.blob().and_then(|bytes| load_packed(kind, &bytes, limits));
                if matches!(loaded, Err(ReadError::Malformed(_))) && is_mislabelled(kind, start, reader) {
                    reader.rewind(start);
                    (self.layout, self.fields.kind) = (Layout::Fields, kind::HASH);
                    return Ok(Loaded::Partly);
                }
                loaded
            }
            Layout::Template => context.templates.read_hash(kind, reader, limits).map(Loaded::Value),
            Layout::Fields | Layout::FieldsPreGa => {
                let loaded = self.fields.read_part(
                    reader,
                    |reader| begin_fields(layout, kind, reader, limits),
                    |(hash, expiry), reader| load_field(hash, *expiry, reader, limits),
                )?;
                Ok(loaded.map(|(hash, _)| hash))
            }
        }
    }
}

/// Builds a hash from a zipmap, a ziplist or a listpack.
fn load_packed(kind: u8, bytes: &[u8], limits: &Limits) -> Read<Loaded<Hash>> {
    let entries = match kind {
        kind::HASH_ZIPMAP => ziplist::zipmap_to_listpack(bytes)?,
        kind::HASH_ZIPLIST => ziplist::to_listpack(bytes)?,
        _ => listpack(bytes)?,
    };
    if entries.is_empty() {
        return Ok(Loaded::Empty);
    }
    let expiring = matches!(kind, kind::HASH_LISTPACK_EX | kind::HASH_LISTPACK_EX_PRE_GA);
    let hash = Hash::from_listpack(&entries, expiring, limits);
    hash.map(Loaded::Value).map_err(|_| ReadError::Malformed("a malformed packed hash"))
}

/// Whether a value with the type of a listpack hash is in fact stored field by field. Some older files and
/// payloads contain such values, for small hashes that had fields with an expiry but no longer have any.
fn is_mislabelled(kind: u8, start: usize, reader: &mut Reader<'_>) -> bool {
    reader.rewind(start);
    let is_listpack = |bytes: &[u8]| Listpack::from_bytes(bytes, false).is_ok();
    kind == kind::HASH_LISTPACK && reader.blob().is_ok_and(|bytes| !is_listpack(&bytes))
}

/// Reads the data before the fields. Returns an empty hash in the right encoding, and the number of fields.
fn begin_fields(
    layout: Layout,
    kind: u8,
    reader: &mut Reader<'_>,
    limits: &Limits,
) -> Read<((Hash, FieldExpiry), u64)> {
    let expiry = if layout == Layout::FieldsPreGa {
        // An absolute time is the same as a time relative to this earliest expiry.
        FieldExpiry::BeforeField { earliest: 1 }
    } else {
        FieldExpiry::begin(kind, reader)?
    };
    let count = reader.length()?;
    let is_small = count <= limits.hash_max_listpack_entries as u64;
    let hash = if is_small { Hash::new() } else { Hash::large(capacity_for(count, reader)) };
    Ok(((hash, expiry), count))
}

/// Reads a field with its value and expiry. Fails if the field exists already.
fn load_field(hash: &mut Hash, format: FieldExpiry, reader: &mut Reader<'_>, limits: &Limits) -> Read<()> {
    let before = format.read_before_field(reader)?;
    let (field, value) = (reader.text()?, reader.text()?);
    let expiry = format.read_after_value(before, reader)?;
    let (mut field_digits, mut value_digits) = (IntText::default(), IntText::default());
    let (field, value) = (field.as_bytes(&mut field_digits), value.as_bytes(&mut value_digits));
    if hash.set(field, value, expiry, ALL, limits) {
        Ok(())
    } else {
        Err(ReadError::Malformed("a hash that holds a field twice"))
    }
}

/// How the expiries of hash fields are stored.
#[derive(Clone, Copy, PartialEq, Eq)]
enum FieldExpiry {
    /// Fields have no expiry.
    None,
    /// Valkey 9: after the value, as Unix time in ms (8 bytes), or -1 for none.
    AfterValue,
    /// Redis 7.4: before the field, as the difference in ms to the earliest expiry, plus 1; 0 for none.
    BeforeField {
        /// The earliest expiry of all fields (Unix time in ms).
        earliest: u64,
    },
}

impl FieldExpiry {
    /// Reads the expiry data at the start of a value of this type.
    fn begin(kind: u8, reader: &mut Reader<'_>) -> Read<FieldExpiry> {
        Ok(match kind {
            kind::HASH_2 => FieldExpiry::AfterValue,
            kind::HASH_METADATA | kind::HASH_LISTPACK_EX => {
                let earliest = u64::from_le_bytes(reader.array()?);
                FieldExpiry::BeforeField { earliest }
            }
            _ => FieldExpiry::None,
        })
    }

    /// Reads the expiry before a field, if the format has one there.
    fn read_before_field(self, reader: &mut Reader<'_>) -> Read<Expiry> {
        let FieldExpiry::BeforeField { earliest } = self else { return Ok(Expiry::Never) };
        match reader.length()? {
            0 => Ok(Expiry::Never),
            later => expiry_at(earliest.checked_add(later - 1)),
        }
    }

    /// Reads the expiry after a value, if the format has one there. Otherwise returns `before`, the expiry
    /// read before the field.
    fn read_after_value(self, before: Expiry, reader: &mut Reader<'_>) -> Read<Expiry> {
        if self != FieldExpiry::AfterValue {
            return Ok(before);
        }
        match reader.millis()? {
            NO_EXPIRY => Ok(Expiry::Never),
            at => expiry_at(u64::try_from(at).ok()),
        }
    }
}

fn expiry_at(at_ms: Option<u64>) -> Read<Expiry> {
    match at_ms.filter(|at| i64::try_from(*at).is_ok()) {
        // 0 is a valid time in the past, but `Expiry::At` does not allow it.
        Some(at) => Ok(Expiry::At(at.max(1))),
        None => Err(ReadError::Malformed("a field with an impossible expiry")),
    }
}
