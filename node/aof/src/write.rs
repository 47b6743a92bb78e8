//! Timestamp annotations.

use resp::IntegerText;

/// Appends a timestamp annotation in Unix seconds (`aof-timestamp-enabled`). The commands after it ran at that time or
/// later.
pub fn write_timestamp(out: &mut Vec<u8>, unix_s: u64) {
    out.extend_from_slice(b"#TS:");
    out.extend_from_slice(IntegerText::new(unix_s as i64).as_bytes());
    out.extend_from_slice(b"\r\n");
}

/// The time of an annotation, if it is a timestamp.
pub fn parse_timestamp(line: &[u8]) -> Option<u64> {
    std::str::from_utf8(line.strip_prefix(b"#TS:")?.trim_ascii_end()).ok()?.parse().ok()
}
