//! Reads text files as UTF-8. Editors and shells on Windows begin a file with a byte-order mark, or write UTF-16.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Cursor, Read};
use std::path::Path;

/// Opens a text file. Bytes that are not UTF-8 are passed on, because the values of a recording may be binary.
pub fn open(path: &Path) -> io::Result<Box<dyn BufRead>> {
    decode(BufReader::with_capacity(1 << 20, File::open(path)?))
}

/// Reads a whole text file.
pub fn read(path: &Path) -> io::Result<String> {
    io::read_to_string(open(path)?)
}

fn decode(mut file: impl BufRead + 'static) -> io::Result<Box<dyn BufRead>> {
    let mut start = Vec::new();
    file.by_ref().take(4).read_to_end(&mut start)?;
    let unit: fn([u8; 2]) -> u16 = match start[..] {
        [0xff, 0xfe, 0, 0] | [0, 0, 0xfe, 0xff] => {
            return Err(io::Error::other("is UTF-32; save it as UTF-8"));
        }
        [0xff, 0xfe, ..] | [_, 0, _, 0] => u16::from_le_bytes,
        [0xfe, 0xff, ..] | [0, _, 0, _] => u16::from_be_bytes,
        _ => return Ok(Box::new(without_mark(start).chain(file))),
    };
    let mut bytes = start;
    file.read_to_end(&mut bytes)?;
    let (pairs, rest) = bytes.as_chunks();
    let text: Result<String, _> = char::decode_utf16(pairs.iter().copied().map(unit)).collect();
    let text =
        text.ok().filter(|_| rest.is_empty()).ok_or_else(|| io::Error::other("is not valid UTF-16"))?;
    Ok(Box::new(without_mark(text.into_bytes())))
}

fn without_mark(bytes: Vec<u8>) -> Cursor<Vec<u8>> {
    const MARK: &[u8] = "\u{feff}".as_bytes();
    let start = if bytes.starts_with(MARK) { MARK.len() } else { 0 };
    let mut cursor = Cursor::new(bytes);
    cursor.set_position(start as u64);
    cursor
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decoded(bytes: Vec<u8>) -> Result<String, String> {
        decode(Cursor::new(bytes)).and_then(io::read_to_string).map_err(|e| e.to_string())
    }

    #[test]
    fn files_from_windows_are_read_as_any_other() {
        let text = "SET \u{e9} \u{1f3aa}\r\n";
        for saved in [text.to_string(), format!("\u{feff}{text}")] {
            let wide = |order: fn(u16) -> [u8; 2]| saved.encode_utf16().flat_map(order).collect();
            for bytes in [saved.as_bytes().to_vec(), wide(u16::to_le_bytes), wide(u16::to_be_bytes)] {
                assert_eq!(decoded(bytes).as_deref(), Ok(text));
            }
        }
        assert_eq!(decoded(Vec::new()).as_deref(), Ok(""));
    }

    #[test]
    fn what_cannot_be_read_is_refused_by_its_encoding() {
        assert!(decoded(b"\xff\xfeS\0E".to_vec()).unwrap_err().contains("UTF-16"));
        assert!(decoded(b"\xff\xfe\0\0S\0\0\0".to_vec()).unwrap_err().contains("UTF-32"));
    }
}
