//! The commands that are propagated in place of the one that ran, such as SET with PXAT for SET with EX.
//!
//! Caches and queues need them for most writes, so their memory is kept from one command to the next.

use std::ops::Range;

use bytes::Bytes;
use resp::Segment;

/// The most that each buffer keeps, in bytes. A longer word gets a buffer of its own, which the logs can share.
const KEEP_BYTES: usize = 4096;

#[derive(Debug)]
enum Word {
    Short(Range<usize>),
    Long(Bytes),
}

/// The commands that replace one command.
#[derive(Debug, Default)]
pub struct Replacements {
    is_set: bool,
    /// A server that has all keys of the process could run the command itself instead.
    pub is_repeatable: bool,
    text: Vec<u8>,
    words: Vec<Word>,
    commands: Vec<Range<usize>>,
}

impl Replacements {
    /// Whether the command is replaced, perhaps by nothing.
    #[inline]
    pub fn is_set(&self) -> bool {
        self.is_set
    }

    pub(crate) fn set(&mut self) {
        self.is_set = true;
    }

    /// Adds a command. A word that is the buffer `value` is not copied.
    pub(crate) fn push(&mut self, command: &[&[u8]], value: Option<&Bytes>) {
        self.set();
        self.commands.push(self.words.len()..self.words.len() + command.len());
        self.words.extend(command.iter().map(|word| match value {
            Some(value) if std::ptr::eq(&value[..], *word) => Word::Long(value.clone()),
            _ if word.len() > KEEP_BYTES => Word::Long(Bytes::copy_from_slice(word)),
            _ => {
                self.text.extend_from_slice(word);
                Word::Short(self.text.len() - word.len()..self.text.len())
            }
        }));
    }

    /// The words of each command.
    pub fn iter(&self) -> impl Iterator<Item = impl ExactSizeIterator<Item = Segment<'_>> + Clone> {
        self.commands.iter().map(|command| {
            self.words[command.clone()].iter().map(|word| match word {
                Word::Short(range) => Segment::Bytes(&self.text[range.clone()]),
                Word::Long(bytes) => Segment::Blob(bytes),
            })
        })
    }

    /// Makes room for the next command.
    pub fn clear(&mut self) {
        fn clear<T>(buffer: &mut Vec<T>) {
            buffer.clear();
            buffer.shrink_to(KEEP_BYTES / size_of::<T>());
        }
        (self.is_set, self.is_repeatable) = (false, false);
        clear(&mut self.text);
        clear(&mut self.words);
        clear(&mut self.commands);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_of_any_length_keep_their_order_and_are_let_go() {
        let (mut all, long, value) = (Replacements::default(), [7; KEEP_BYTES + 1], Bytes::from(vec![8; 9]));
        let commands = [vec![&b"a"[..], &long, b"", &value], vec![&b"bc"[..]; KEEP_BYTES]];
        commands.iter().for_each(|words| all.push(words, Some(&value)));
        assert!(all.iter().map(|words| Vec::from_iter(words.map(Segment::bytes))).eq(commands));
        assert!(!value.is_unique());
        all.clear();
        assert!(value.is_unique() && !all.is_set() && all.text.capacity() <= KEEP_BYTES);
    }
}
