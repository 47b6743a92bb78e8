//! Data of modules. A value is refused by name unless one of this server's types has its ID. All other data is skipped.

use std::fmt;

use crate::serialize::reader::{Read, ReadError, Reader};

/// The characters of module names, in the order of their 6-bit codes.
const NAME_CHARS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
const CHAR_BITS: u32 = 6;
/// Number of bits below the name in the ID of a module. They hold the version of its data.
const VERSION_BITS: u32 = 10;

/// The number before each part of a module's data. It is written as a length, and says what follows.
pub mod part {
    /// The end of the data.
    pub const END: u64 = 0;
    /// A signed integer, written as a length.
    pub const SIGNED: u64 = 1;
    /// An unsigned integer, written as a length.
    pub const UNSIGNED: u64 = 2;
    /// A float of 4 bytes.
    pub const FLOAT: u64 = 3;
    /// A double of 8 bytes.
    pub const DOUBLE: u64 = 4;
    /// A string.
    pub const STRING: u64 = 5;
}

/// The ID of a module's type: a name of nine characters, and the version of its data. It is displayed as the name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ModuleId(pub(super) u64);

impl ModuleId {
    /// The ID with this name and version.
    ///
    /// # Panics
    /// If the name has a character other than letters, digits, `-` and `_`, or the version is above 1023. In a
    /// constant, that is a compile error.
    pub const fn new(name: &[u8; 9], version: u16) -> ModuleId {
        assert!(version >> VERSION_BITS == 0, "the version of a module's type is at most 1023");
        let (mut id, mut place) = (0, 0);
        while place < name.len() {
            let mut code = 0;
            while NAME_CHARS[code] != name[place] {
                code += 1;
            }
            id = id << CHAR_BITS | code as u64;
            place += 1;
        }
        ModuleId(id << VERSION_BITS | version as u64)
    }

    /// The version of its data, if it has this name.
    pub fn version_of(self, name: &[u8; 9]) -> Option<u16> {
        let version = (self.0 % (1 << VERSION_BITS)) as u16;
        (self == ModuleId::new(name, version)).then_some(version)
    }

    pub(super) fn read(reader: &mut Reader<'_>) -> Read<ModuleId> {
        reader.length().map(ModuleId)
    }
}

impl fmt::Display for ModuleId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (0..9).rev().try_for_each(|place| {
            let code = (self.0 >> (VERSION_BITS + CHAR_BITS * place)) as usize % NAME_CHARS.len();
            write!(f, "{}", char::from(NAME_CHARS[code]))
        })
    }
}

/// A type of values that this server does not have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ForeignType {
    /// The type of this module.
    Module(ModuleId),
    /// A type of Redis or Valkey themselves, with its description.
    Builtin(&'static str),
}

impl fmt::Display for ForeignType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ForeignType::Module(name) => write!(f, "a value of the module '{name}'"),
            ForeignType::Builtin(what) => f.write_str(what),
        }
    }
}

/// Data of modules that is being skipped, part by part.
pub struct SkippedData {
    /// Number of modules whose data follows after the current one.
    modules_left: u64,
}

impl SkippedData {
    /// Begins auxiliary data, which does not belong to a key. Also returns the ID of the module.
    pub fn auxiliary(reader: &mut Reader<'_>) -> Read<(ModuleId, SkippedData)> {
        let name = ModuleId::read(reader)?;
        // This number tells whether the data belongs before or after the keys.
        if reader.length()? != part::UNSIGNED {
            return Err(ReadError::Malformed("data of a module without its place"));
        }
        reader.length()?;
        Ok((name, SkippedData { modules_left: 0 }))
    }

    /// Begins data that modules attached to a key. Returns `None` if there is none.
    pub fn of_key(reader: &mut Reader<'_>) -> Read<Option<SkippedData>> {
        match reader.length()? {
            0 => Ok(None),
            modules => {
                skip_class(reader)?;
                Ok(Some(SkippedData { modules_left: modules - 1 }))
            }
        }
    }

    /// Skips the next part. Returns true after the last one. After an error, the state is unchanged.
    pub fn skip_part(&mut self, reader: &mut Reader<'_>) -> Read<bool> {
        match reader.length()? {
            part::END if self.modules_left == 0 => return Ok(true),
            part::END => {
                skip_class(reader)?;
                self.modules_left -= 1;
            }
            part::SIGNED | part::UNSIGNED => drop(reader.length()?),
            part::FLOAT => drop(reader.array::<4>()?),
            part::DOUBLE => drop(reader.array::<8>()?),
            part::STRING => drop(reader.text()?),
            _ => return Err(ReadError::Malformed("data of a module with an unknown part")),
        }
        Ok(false)
    }
}

/// Skips the name, version and flags of the data that a module attached to a key.
fn skip_class(reader: &mut Reader<'_>) -> Read<()> {
    reader.array::<4>().map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_holds_name_and_version() {
        let id = ModuleId::new(b"ReJSON-RL", 3);
        assert_eq!(id, ModuleId(0x45E2_5238_DF91_2C03));
        assert_eq!(id.to_string(), "ReJSON-RL");
    }
}
