//! The constants of the format: value types, and the opcodes between values in a file.
//!
//! Taken from `rdb.h` of Redis 7.4 and Valkey 8, and from files written by Redis 8.8 and Valkey 9.1. The numbers of
//! later versions are those of librdb and RedisShake.

use super::modules::ModuleId;

/// What an RDB file or a DUMP payload says about the type of a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RdbType {
    /// A type of Redis or Valkey themselves: one of the numbers in [`kind`].
    Builtin(u8),
    /// A type of a module. The numbers belong to Redis and Valkey, so all other types are written in this way. The
    /// value must consist of the [parts](super::modules::part) that the format defines for modules.
    Module(ModuleId),
}

/// The type of a value and its encoding (`RDB_TYPE_*`).
pub mod kind {
    /// A string.
    pub const STRING: u8 = 0;
    /// A list, element by element.
    pub const LIST: u8 = 1;
    /// A set, member by member.
    pub const SET: u8 = 2;
    /// A sorted set; scores as text.
    pub const ZSET: u8 = 3;
    /// A hash, field by field.
    pub const HASH: u8 = 4;
    /// A sorted set; scores as 8-byte doubles.
    pub const ZSET_2: u8 = 5;
    /// A module value in a form that no release has written.
    pub const MODULE_PRE_GA: u8 = 6;
    /// A module value.
    pub const MODULE_2: u8 = 7;
    /// A hash in a zipmap.
    pub const HASH_ZIPMAP: u8 = 9;
    /// A list in a ziplist.
    pub const LIST_ZIPLIST: u8 = 10;
    /// A set in an intset.
    pub const SET_INTSET: u8 = 11;
    /// A sorted set in a ziplist.
    pub const ZSET_ZIPLIST: u8 = 12;
    /// A hash in a ziplist.
    pub const HASH_ZIPLIST: u8 = 13;
    /// A list in several ziplists.
    pub const LIST_QUICKLIST: u8 = 14;
    /// A stream.
    pub const STREAM_LISTPACKS: u8 = 15;
    /// A hash in a listpack.
    pub const HASH_LISTPACK: u8 = 16;
    /// A sorted set in a listpack.
    pub const ZSET_LISTPACK: u8 = 17;
    /// A list as a sequence of listpacks and large elements.
    pub const LIST_QUICKLIST_2: u8 = 18;
    /// A stream, with the fields added by Redis 7.0.
    pub const STREAM_LISTPACKS_2: u8 = 19;
    /// A set in a listpack (Redis 7.2).
    pub const SET_LISTPACK: u8 = 20;
    /// A stream, with the fields added by Redis 7.2.
    pub const STREAM_LISTPACKS_3: u8 = 21;
    /// A hash whose fields may expire (Valkey 9). Release candidates of Redis 7.4 used this number for
    /// [`HASH_METADATA`] with absolute times. The version of the file tells which one it is.
    pub const HASH_2: u8 = 22;
    /// [`HASH_LISTPACK_EX`] without the earliest expiry (release candidates of Redis 7.4).
    pub const HASH_LISTPACK_EX_PRE_GA: u8 = 23;
    /// A hash whose fields may expire (Redis 7.4).
    pub const HASH_METADATA: u8 = 24;
    /// A hash whose fields may expire, in a listpack (Redis 7.4).
    pub const HASH_LISTPACK_EX: u8 = 25;
    /// A stream, with the records of idempotent producers (Redis 8.6).
    pub const STREAM_LISTPACKS_4: u8 = 26;
    /// A stream, with the pending entries that consumers gave back (Redis 8.8).
    pub const STREAM_LISTPACKS_5: u8 = 27;
    /// An array (Redis 8.8). This server has no such type.
    pub const ARRAY: u8 = 28;
    /// A compact hash (Redis 8.10): the names of its fields, and its values in a listpack.
    pub const HASH_TEMPLATE_LISTPACK: u8 = 29;
    /// A compact hash: the number of its template and its values, in a listpack.
    pub const HASH_TEMPLATE_LISTPACK_REF: u8 = 30;
    /// A compact hash: the names of its fields, then value by value.
    pub const HASH_TEMPLATE_ARRAY: u8 = 31;
    /// A compact hash: the number of its template, then value by value.
    pub const HASH_TEMPLATE_ARRAY_REF: u8 = 32;
    /// A Roaring bitmap (Redis 8.12). This server has no such type.
    pub const ROARING_BITMAP: u8 = 33;
    /// A set whose members may expire, in a listpack (Redis 8.12). This server has no such type.
    pub const SET_LISTPACK_EX: u8 = 34;
    /// A set whose members may expire (Redis 8.12). This server has no such type.
    pub const SET_METADATA: u8 = 35;
    /// A path hash (Valkey 9.2). This server has no such type.
    pub const PATH_HASH: u8 = 23;
}

/// The opcodes between the values of a file (`RDB_OPCODE_*`).
pub mod op {
    /// The next key must not be evicted (BLESS of Redis 8.12).
    pub const KEY_NO_EVICT: u8 = 241;
    /// The names of the fields that compact hashes share, with a number (Redis 8.10).
    pub const HASH_TEMPLATE: u8 = 242;
    /// Slots that were being imported: the name of the job and the ranges of slots (Valkey 9).
    pub const SLOT_IMPORT: u8 = 243;
    /// Data that modules attached to the next key (Redis 8.6). It has the number of [`SLOT_IMPORT`], and the
    /// version of the file tells which one it is.
    pub const KEY_META: u8 = 243;
    /// A slot with its number of keys and of keys that expire (Redis 7.4, Valkey 9).
    pub const SLOT_INFO: u8 = 244;
    /// The code of a function library.
    pub const FUNCTION2: u8 = 245;
    /// A function library in a form that no release has written.
    pub const FUNCTION_PRE_GA: u8 = 246;
    /// Data of a module.
    pub const MODULE_AUX: u8 = 247;
    /// Seconds since the last access to the next key.
    pub const IDLE: u8 = 248;
    /// Access frequency of the next key.
    pub const FREQ: u8 = 249;
    /// A name and a value with information about the file.
    pub const AUX: u8 = 250;
    /// Number of keys, and of keys that expire.
    pub const RESIZEDB: u8 = 251;
    /// Expiry of the next key (Unix time in ms).
    pub const EXPIRETIME_MS: u8 = 252;
    /// Expiry of the next key (Unix time in seconds).
    pub const EXPIRETIME: u8 = 253;
    /// Database number of the following keys.
    pub const SELECTDB: u8 = 254;
    /// End of the data. The checksum follows.
    pub const EOF: u8 = 255;
}

/// The version of files and payloads whose content needs no newer version: that of Redis 7.0.
pub const VERSION: u16 = 10;
/// The version of files and payloads with hash fields that expire: that of Valkey 9.
pub const VERSION_VALKEY: u16 = 80;
/// The version of Redis 7.4, the first one with hash fields that expire and with the sizes of slots.
pub const VERSION_REDIS_7_4: u16 = 12;
/// The versions of Redis from 8.10 on.
pub const FROM_REDIS_8_10: std::ops::Range<u16> = 15..VERSION_VALKEY_MIN;
/// The newest Redis version that is known: that of Redis 8.12.
pub const VERSION_REDIS_MAX: u16 = 17;
/// The newest Valkey version that is known: that of Valkey 9.2.
pub const VERSION_VALKEY_MAX: u16 = 81;
/// The first version number used by Valkey.
pub const VERSION_VALKEY_MIN: u16 = 80;

/// The auxiliary field with the idempotent producers of a stream. Only this server knows it.
pub const PRODUCERS_FIELD: &[u8] = b"stream-producers";

/// The servers for which hashes with expiring fields are written. Neither family reads the other's type.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Family {
    /// Redis 7.4 and later.
    Redis,
    /// Valkey 9 and later.
    #[default]
    Valkey,
}

impl Family {
    /// The family that reads files of this version.
    pub fn of(version: u16) -> Family {
        if (VERSION_REDIS_7_4..VERSION_VALKEY_MIN).contains(&version) {
            Family::Redis
        } else {
            Family::Valkey
        }
    }

    /// The oldest version that can hold data with or without such hashes.
    pub fn version(self, has_field_expiry: bool) -> u16 {
        match self {
            _ if !has_field_expiry => VERSION,
            Family::Redis => VERSION_REDIS_7_4,
            Family::Valkey => VERSION_VALKEY,
        }
    }

    /// The other family.
    pub fn other(self) -> Family {
        if self == Family::Redis { Family::Valkey } else { Family::Redis }
    }
}

/// Which versions of files and payloads to read (`rdb-version-check`).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Versions {
    /// The known ones.
    #[default]
    Known,
    /// Newer ones, too. Reading fails at the first value or opcode that is not known.
    Any,
}

impl Versions {
    /// Whether to read files and payloads of this version.
    pub fn include(self, version: u16) -> bool {
        match self {
            Versions::Known => (1..=newest_known(version)).contains(&version),
            Versions::Any => version > 0,
        }
    }
}

/// The newest known version of the server that writes `version`: Redis or Valkey.
pub fn newest_known(version: u16) -> u16 {
    if version < VERSION_VALKEY_MIN { VERSION_REDIS_MAX } else { VERSION_VALKEY_MAX }
}

/// First bytes of an encoded length.
pub(crate) mod len {
    pub const BITS_14: u8 = 0x40;
    pub const BITS_32: u8 = 0x80;
    pub const BITS_64: u8 = 0x81;
    /// Not a length but a string in one of the encodings below.
    pub const SPECIAL: u8 = 0xC0;
}

/// Encodings of a string: the low bits of [`len::SPECIAL`].
pub(crate) mod string {
    pub const INT_8: u8 = 0;
    pub const INT_16: u8 = 1;
    pub const INT_32: u8 = 2;
    pub const LZF: u8 = 3;
}

/// Kinds of quicklist nodes (`QUICKLIST_NODE_CONTAINER_*`).
pub(crate) mod container {
    pub const PLAIN: u64 = 1;
    pub const PACKED: u64 = 2;
}
