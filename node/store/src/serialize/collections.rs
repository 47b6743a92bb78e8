//! Adds decoded elements to collections. Rejects duplicates and invalid scores, and reads all formats of
//! field expiries.

use crate::types::hash::{ALL, Expiry};
use crate::types::int::IntText;
use crate::types::listpack::Listpack;
use crate::types::{Hash, Limits, Set, Zset};

use crate::serialize::encode::NO_EXPIRY;
use crate::serialize::format::kind;
use crate::serialize::reader::{Read, ReadError, Reader, Text};

/// Adds a member. Fails if it exists already.
pub(super) fn add_member(set: &mut Set, member: &Text<'_>, limits: &Limits) -> Read<()> {
    if set.add(member.as_item(), limits) {
        Ok(())
    } else {
        Err(ReadError::Malformed("a set that holds something twice"))
    }
}

/// Reads all `count` members of a small set into the `empty` one. `None` if they must be read one by one: they are many or
/// long, have not all arrived, or are malformed.
pub(super) fn read_small_set(
    empty: &Set,
    count: u64,
    reader: &mut Reader<'_>,
    limits: &Limits,
) -> Option<Set> {
    (count <= limits.set_max_listpack_entries as u64).then_some(())?;
    let mut texts = Vec::with_capacity(super::decode::room(count, reader));
    for _ in 0..count {
        texts.push(
            reader.text().ok().filter(|text| text.as_item().text_len() <= limits.set_max_listpack_value)?,
        );
    }
    empty.clone().filled_checked(&texts.iter().map(Text::as_item).collect::<Vec<_>>(), limits).ok()
}

/// Adds a member with its score. Fails if the member exists already or the score is NaN.
pub(super) fn add_scored(zset: &mut Zset, member: &Text<'_>, score: f64, limits: &Limits) -> Read<()> {
    if score.is_nan() {
        return Err(ReadError::Malformed("a score that is no number"));
    }
    if zset.insert(member.as_bytes(&mut IntText::default()), score, limits) {
        Ok(())
    } else {
        Err(ReadError::Malformed("a sorted set that holds something twice"))
    }
}

/// Adds a field. Fails if it exists already.
pub(super) fn add_field(
    hash: &mut Hash,
    field: &Text<'_>,
    value: &Text<'_>,
    expiry: Expiry,
    limits: &Limits,
) -> Read<()> {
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
pub(super) enum FieldExpiry {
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
    pub(super) fn begin(kind: u8, reader: &mut Reader<'_>) -> Read<FieldExpiry> {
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
    pub(super) fn read_before_field(self, reader: &mut Reader<'_>) -> Read<Expiry> {
        let FieldExpiry::BeforeField { earliest } = self else { return Ok(Expiry::Never) };
        match reader.length()? {
            0 => Ok(Expiry::Never),
            later => expiry_at(earliest.checked_add(later - 1)),
        }
    }

    /// Reads the expiry after a value, if the format has one there. Otherwise returns `before`, the expiry
    /// read before the field.
    pub(super) fn read_after_value(self, before: Expiry, reader: &mut Reader<'_>) -> Read<Expiry> {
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

/// Creates a hash from a listpack of fields, values and expiries (0 for none), the format of small hashes in Redis 7.4.
pub(super) fn hash_of_triplets(entries: &Listpack, limits: &Limits) -> Read<Hash> {
    let hash = Hash::from_listpack(entries, true, limits);
    hash.map_err(|_| ReadError::Malformed("a malformed packed hash"))
}
