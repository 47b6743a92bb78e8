//! Data of modules, which this server does not have: their values are refused by name, all other data is skipped.

use std::fmt;

use crate::serialize::reader::{Read, ReadError, Reader};

/// The characters of module names, in the order of their 6-bit codes.
const NAME_CHARS: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
/// Number of bits below the name in the ID of a module. They hold the version of its data.
const VERSION_BITS: u32 = 10;

/// What comes next in the data of a module. No other bytes occur.
mod part {
    pub const END: u64 = 0;
    pub const SIGNED: u64 = 1;
    pub const UNSIGNED: u64 = 2;
    pub const FLOAT: u64 = 3;
    pub const DOUBLE: u64 = 4;
    pub const STRING: u64 = 5;
}

/// The name of a module's type: always nine characters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ModuleName([u8; 9]);

impl ModuleName {
    /// Reads the ID of a module and returns the name in it.
    pub fn read(reader: &mut Reader<'_>) -> Read<ModuleName> {
        let id = reader.length()?;
        let mut name = [0; 9];
        for (place, character) in name.iter_mut().rev().enumerate() {
            let code = id >> (VERSION_BITS + 6 * place as u32) & 0x3F;
            *character = NAME_CHARS[code as usize];
        }
        Ok(ModuleName(name))
    }
}

impl fmt::Display for ModuleName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|character| write!(f, "{}", char::from(*character)))
    }
}

/// A type of values that this server does not have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ForeignType {
    /// The type of this module.
    Module(ModuleName),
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
    /// Begins auxiliary data, which does not belong to a key. Also returns the name of the module.
    pub fn auxiliary(reader: &mut Reader<'_>) -> Read<(ModuleName, SkippedData)> {
        let name = ModuleName::read(reader)?;
        // Before or after the keys: a number like those in the data.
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
