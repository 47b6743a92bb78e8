//! The definitions of search indexes in a file. Each command that makes one is an auxiliary field, which Redis and Valkey
//! ignore. [`of_redis`] reads those of Redis.

pub mod of_redis;

use crate::Writer;
use crate::reader::Reader;

/// The name of these fields.
pub const FIELD: &str = "ringmaster-index";

/// The auxiliary field for the words of a command.
pub fn encode(command: &[Vec<u8>]) -> (&'static str, Vec<u8>) {
    let mut out = Writer::new(false);
    command.iter().for_each(|word| out.blob(word));
    (FIELD, out.into_vec())
}

/// The words in the value of such a field.
///
/// # Errors
/// It is malformed. The text is part of a sentence.
pub fn decode(value: &[u8]) -> Result<Vec<Vec<u8>>, &'static str> {
    const MALFORMED: &str = "the definition of an index is malformed";
    let (mut reader, mut words) = (Reader::new(value), Vec::new());
    while reader.left() > 0 {
        words.push(reader.text().map_err(|_| MALFORMED)?.into_vec());
    }
    // A file must not make a tool send any other command.
    let is_definition = matches!(words.first().map(Vec::as_slice), Some(b"FT.CREATE" | b"FT.ALIASADD"));
    if is_definition && words.len() > 2 { Ok(words) } else { Err(MALFORMED) }
}
