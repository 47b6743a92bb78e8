//! Writing commands in the format of client requests, for replicas and the append-only file.

use base::number::IntegerText;

/// Appends a command to `out`, as an array of bulk strings.
pub fn write_command<W: AsRef<[u8]>>(out: &mut Vec<u8>, words: impl ExactSizeIterator<Item = W>) {
    write_header(out, b'*', words.len());
    write_words(out, words);
}

/// Appends arguments of a command whose array header (`*` and the count) is already written.
pub fn write_words<W: AsRef<[u8]>>(out: &mut Vec<u8>, words: impl Iterator<Item = W>) {
    for word in words {
        let word = word.as_ref();
        write_header(out, b'$', word.len());
        out.extend_from_slice(word);
        out.extend_from_slice(b"\r\n");
    }
}

/// Appends a header line: `*` and the number of arguments, or `$` and the length of an argument in bytes.
pub fn write_header(out: &mut Vec<u8>, mark: u8, number: usize) {
    out.push(mark);
    out.extend_from_slice(IntegerText::new(number as i64).as_bytes());
    out.extend_from_slice(b"\r\n");
}
