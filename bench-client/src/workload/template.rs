//! A command line such as `SET __key__ __data__`, compiled into pieces that can be written quickly.
//!
//! Replacing placeholders in text for each request would take longer than the system calls. Constant parts (the array
//! header, the command's name, fixed arguments) are encoded once and copied as a whole. Only placeholders are generated
//! for each request.
//!
//! | placeholder    | replaced by                                      |
//! |----------------|--------------------------------------------------|
//! | `__key__`      | the name of a key, chosen by the distribution    |
//! | `__first_key__`| the name of the first key of the request, again  |
//! | `__rand_int__` | the number of a key, 12 digits (redis-benchmark) |
//! | `__data__`     | a value with a size from the workload            |
//! | `__ttl__`      | a number in the workload's `expiry` range        |
//! | `__rand:N__`   | a number below N                                 |
//! | `__number__`   | the number of the request in the run             |
//! | `__sha__`      | the SHA-1 of the workload's script               |
//! | `__cursor__`   | the cursor that the connection received last     |

use base::key_slot;

use crate::encode::push_digits;
use crate::workload::{Drawn, Workload};

/// Maximum number of arguments in a command.
const ARGUMENTS_MAX: usize = 1024;

#[derive(Debug, Clone, PartialEq)]
enum Part {
    Text(Vec<u8>),
    Key,
    FirstKey,
    KeyNumber,
    Data,
    Ttl,
    Rand(u64),
    Number,
    Sha,
    Cursor,
}

#[derive(Debug, Clone, PartialEq)]
enum Piece {
    /// Already encoded data.
    Bytes(Vec<u8>),
    /// An argument that is generated for each request.
    Argument(Vec<Part>),
}

/// A command with placeholders, or several that are sent together as one request.
#[derive(Debug, Clone, PartialEq)]
pub struct Template {
    /// The words of the first command.
    words: Vec<String>,
    pieces: Vec<Piece>,
    has_key: bool,
    /// Number of commands before the last.
    leading: usize,
    slot: SlotRule,
}

/// How to determine the slot of a request.
#[derive(Debug, Clone, PartialEq)]
enum SlotRule {
    /// It has no key, so any node can answer it.
    Any,
    /// The key is constant.
    Fixed(u16),
    /// The key is this piece.
    Piece(usize),
}

impl Template {
    /// Parses a command line. Words with spaces must be quoted.
    pub fn parse(line: &str) -> Result<Template, String> {
        Template::parse_all(&[line])
    }

    /// Parses the command lines of one request. The first determines its name and its slot.
    pub fn parse_all(lines: &[impl AsRef<str>]) -> Result<Template, String> {
        let leading = lines.len().checked_sub(1).ok_or("a list of commands must not be empty")?;
        let mut template =
            Template { words: Vec::new(), pieces: Vec::new(), has_key: false, leading, slot: SlotRule::Any };
        lines.iter().try_for_each(|line| template.add_command(line.as_ref()))?;
        template.set_first_key(usize::from(template.words.len() > 1));
        Ok(template)
    }

    fn add_command(&mut self, line: &str) -> Result<(), String> {
        let words = split_words(line)?;
        if words.is_empty() || words.len() > ARGUMENTS_MAX {
            return Err(format!("'{line}': a command must have 1 to {ARGUMENTS_MAX} words"));
        }
        self.add_bytes(format!("*{}\r\n", words.len()).into_bytes());
        for word in &words {
            let parts = parse_parts(word)?;
            self.has_key |=
                parts.iter().any(|part| matches!(part, Part::Key | Part::FirstKey | Part::KeyNumber));
            match &parts[..] {
                [Part::Text(text)] => self.add_bytes(encode_bulk(text)),
                _ => self.pieces.push(Piece::Argument(parts)),
            }
        }
        if self.words.is_empty() {
            self.words = words;
        }
        Ok(())
    }

    /// Sets the index of the first key (from `COMMAND INFO`), or 0 for none. The default is the word after the
    /// command's name.
    pub fn set_first_key(&mut self, position: usize) {
        let is_dynamic = |word: &String| !matches!(parse_parts(word).as_deref(), Ok([Part::Text(_)]));
        self.slot = match self.words.get(position) {
            None => SlotRule::Any,
            Some(_) if position == 0 => SlotRule::Any,
            Some(word) if !is_dynamic(word) => SlotRule::Fixed(key_slot(word.as_bytes()).number()),
            Some(_) => {
                let before = self.words[..position].iter().filter(|word| is_dynamic(word)).count();
                let mut arguments =
                    self.pieces.iter().enumerate().filter(|(_, p)| matches!(p, Piece::Argument(_)));
                arguments.nth(before).map_or(SlotRule::Any, |(index, _)| SlotRule::Piece(index))
            }
        };
    }

    /// The slot of the request `draw`, if it has a key. `scratch` is a temporary buffer.
    pub fn slot(&self, workload: &Workload, draw: &Drawn, scratch: &mut Vec<u8>) -> Option<u16> {
        let last = match self.slot {
            SlotRule::Any => return None,
            SlotRule::Fixed(slot) => return Some(slot),
            SlotRule::Piece(last) => last,
        };
        // Arguments before the key may consume random numbers too, so they must be generated first.
        let (mut draw, mut keys_used) = (draw.clone(), 0);
        for piece in &self.pieces[..=last] {
            let Piece::Argument(parts) = piece else { continue };
            scratch.clear();
            parts.iter().for_each(|part| write_part(part, workload, &mut draw, &mut keys_used, scratch));
        }
        Some(key_slot(scratch).number())
    }

    /// The command's name in upper case.
    pub fn name(&self) -> String {
        self.words[0].to_ascii_uppercase()
    }

    /// Whether it contains `__key__`.
    pub fn has_key(&self) -> bool {
        self.has_key
    }

    /// Whether it contains `__sha__`.
    pub fn has_sha(&self) -> bool {
        self.has(&Part::Sha)
    }

    /// Whether it contains `__cursor__`.
    pub fn has_cursor(&self) -> bool {
        self.has(&Part::Cursor)
    }

    fn has(&self, part: &Part) -> bool {
        self.pieces.iter().any(|piece| matches!(piece, Piece::Argument(parts) if parts.contains(part)))
    }

    /// Number of replies that come before the one that ends the request.
    pub fn leading(&self) -> usize {
        self.leading
    }

    /// Appends the request `draw` to `out`. `scratch` is a temporary buffer.
    pub fn encode(&self, workload: &Workload, draw: &Drawn, scratch: &mut Vec<u8>, out: &mut Vec<u8>) {
        let mut draw = draw.clone();
        let mut keys_used = 0;
        for piece in &self.pieces {
            match piece {
                Piece::Bytes(bytes) => out.extend_from_slice(bytes),
                Piece::Argument(parts) => {
                    scratch.clear();
                    for part in parts {
                        write_part(part, workload, &mut draw, &mut keys_used, scratch);
                    }
                    push_bulk(scratch, out);
                }
            }
        }
    }

    fn add_bytes(&mut self, bytes: Vec<u8>) {
        match self.pieces.last_mut() {
            Some(Piece::Bytes(last)) => last.extend(bytes),
            _ => self.pieces.push(Piece::Bytes(bytes)),
        }
    }
}

fn write_part(part: &Part, workload: &Workload, draw: &mut Drawn, keys_used: &mut usize, out: &mut Vec<u8>) {
    match part {
        Part::Text(text) => out.extend_from_slice(text),
        Part::Key | Part::KeyNumber => {
            let key = match keys_used {
                0 => draw.key,
                _ => workload.keys.pick_beside(draw.key, &mut draw.random),
            };
            *keys_used += 1;
            match part {
                Part::Key => workload.keys.name(key, out),
                _ => push_digits(key, 12, out),
            }
        }
        Part::FirstKey => workload.keys.name(draw.key, out),
        Part::Data => workload.write_value(draw, out),
        Part::Ttl => push_digits(draw.random.between(workload.expiry.0, workload.expiry.1), 1, out),
        Part::Rand(bound) => push_digits(draw.random.below(*bound), 1, out),
        Part::Number => push_digits(draw.number, 1, out),
        Part::Sha => out.extend_from_slice(workload.sha.as_bytes()),
        Part::Cursor => push_digits(draw.cursor, 1, out),
    }
}

/// Appends one argument: its length and its bytes.
pub fn push_bulk(bytes: &[u8], out: &mut Vec<u8>) {
    push_bulk_header(bytes.len(), out);
    out.extend_from_slice(bytes);
    out.extend_from_slice(b"\r\n");
}

fn push_bulk_header(len: usize, out: &mut Vec<u8>) {
    if (10..100).contains(&len) {
        // Fast path for the usual length of keys and small values.
        out.extend_from_slice(&[b'$', b'0' + (len / 10) as u8, b'0' + (len % 10) as u8, b'\r', b'\n']);
        return;
    }
    out.push(b'$');
    push_digits(len as u64, 1, out);
    out.extend_from_slice(b"\r\n");
}

fn encode_bulk(bytes: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    push_bulk(bytes, &mut out);
    out
}

fn parse_parts(word: &str) -> Result<Vec<Part>, String> {
    let mut parts = Vec::new();
    let mut rest = word;
    while let Some(start) = rest.find("__") {
        let Some(len) = rest[start + 2..].find("__") else { break };
        let name = &rest[start + 2..start + 2 + len];
        if start > 0 {
            parts.push(Part::Text(rest[..start].into()));
        }
        parts.push(placeholder(name).ok_or_else(|| {
            format!(
                "unknown placeholder '__{name}__': the placeholders are __key__, __data__, __ttl__, __rand:N__, __number__, \
                 __first_key__, __rand_int__, __sha__ and __cursor__"
            )
        })?);
        rest = &rest[start + len + 4..];
    }
    if !rest.is_empty() || parts.is_empty() {
        parts.push(Part::Text(rest.into()));
    }
    Ok(parts)
}

fn placeholder(name: &str) -> Option<Part> {
    match name {
        "key" => Some(Part::Key),
        "first_key" => Some(Part::FirstKey),
        "rand_int" => Some(Part::KeyNumber),
        "data" => Some(Part::Data),
        "ttl" => Some(Part::Ttl),
        "number" => Some(Part::Number),
        "sha" => Some(Part::Sha),
        "cursor" => Some(Part::Cursor),
        _ => name.strip_prefix("rand:")?.parse().ok().map(Part::Rand),
    }
}

fn split_words(line: &str) -> Result<Vec<String>, String> {
    let (mut words, mut word, mut quote) = (Vec::new(), None::<String>, None);
    for c in line.chars() {
        match quote {
            Some(end) if c == end => quote = None,
            Some(_) => word.get_or_insert_default().push(c),
            None if c == '"' || c == '\'' => {
                quote = Some(c);
                word.get_or_insert_default();
            }
            None if c.is_whitespace() => words.extend(word.take()),
            None => word.get_or_insert_default().push(c),
        }
    }
    words.extend(word.take());
    if quote.is_some() { Err(format!("'{line}': unbalanced quotes")) } else { Ok(words) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workload::Workload;

    fn encode(line: &str, number: u64) -> String {
        let workload = Workload::of_commands(&[line.to_string()]).unwrap();
        let mut out = Vec::new();
        let draw = workload.draw(1, number);
        workload.encode(&draw, &mut Vec::new(), &mut out);
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn fixed_text_is_one_piece() {
        let template = Template::parse("ECHO 'a b' \"\"").unwrap();
        assert_eq!(template.pieces, [Piece::Bytes(b"*3\r\n$4\r\nECHO\r\n$3\r\na b\r\n$0\r\n\r\n".to_vec())]);
    }

    #[test]
    fn placeholders_become_values() {
        assert_eq!(encode("GET f__number__x", 12), "*2\r\n$3\r\nGET\r\n$4\r\nf12x\r\n");
        let set = encode("SET __key__ __data__", 3);
        assert!(set.starts_with("*3\r\n$3\r\nSET\r\n$16\r\nkey:0000"), "{set}");
        assert_eq!(set.len(), 4 + 9 + 23 + 5 + 64 + 2);
        assert_eq!(encode("SET __key__ __data__", 3), set, "the same number is the same request");
        assert_eq!(
            encode("GET key:__rand_int__", 3),
            encode("GET __key__", 3),
            "the names are redis-benchmark's"
        );
    }

    #[test]
    fn mistakes_are_explained() {
        for line in ["", "GET __kee__", "SET 'a", "GET __rand:x__"] {
            assert!(Template::parse(line).is_err(), "{line}");
        }
        assert!(Template::parse("GET __").is_ok(), "two lines alone are text");
    }
}
