//! Makes a whole sequence of packed entries. A [`Pack`] has no spare room, so pushing to it would reallocate many times.

use super::entry::{self, END, Encoded, SHORT, SHORT_MAX};
use super::{Item, Pack, ThinBytes};

/// The entries of a [`Pack`] so far.
pub struct Builder<const BACK: bool> {
    /// Room for the count, then the entries.
    body: Vec<u8>,
    count: usize,
}

impl<const BACK: bool> Builder<BACK> {
    /// Begins a sequence of about `bytes` bytes.
    pub fn with_capacity(bytes: usize) -> Self {
        let mut body = Vec::with_capacity(bytes);
        body.extend_from_slice(&[0, 0]);
        Builder { body, count: 0 }
    }

    /// Appends a value.
    #[inline(always)]
    pub fn push(&mut self, value: Item<'_>) {
        match value {
            Item::Str(text) if text.len() <= SHORT_MAX && value.as_int().is_none() => {
                self.body.push(SHORT | text.len() as u8);
                self.body.extend_from_slice(text);
                if BACK {
                    self.body.push(1 + text.len() as u8);
                }
            }
            Item::Int(number) => return self.push_int(number),
            Item::Str(_) => Encoded::of(value).append_to::<BACK>(&mut self.body),
        }
        self.count += 1;
    }

    /// Appends the entries of a [`Pack`] without back lengths. They are canonical already, so short ones are copied as they are.
    pub(super) fn extend_from_forward(&mut self, mut entries: &[u8]) {
        while !entries.is_empty() {
            let (item, size) = entry::read(entries);
            match entries.first_chunk::<32>() {
                // A copy of a constant length needs no call.
                Some(chunk) if BACK && chunk[0] < SHORT | 31 => {
                    let end = self.body.len() + size;
                    self.body.extend_from_slice(chunk);
                    self.body[end] = size as u8;
                    self.body.truncate(end + 1);
                    self.count += 1;
                }
                _ => self.push(item),
            }
            entries = &entries[size..];
        }
    }

    /// Appends an integer. Small ones are written directly, because most entries of a stream's node are such.
    #[inline(always)]
    pub fn push_int(&mut self, value: i64) {
        let [low, high, ..] = value.to_le_bytes();
        match value {
            0..=127 if BACK => self.body.extend_from_slice(&[low, 1]),
            128..=4095 if BACK => self.body.extend_from_slice(&[0xC0 | high, low, 2]),
            4096..=0x7FFF if BACK => self.body.extend_from_slice(&[0xF1, low, high, 3]),
            _ => Encoded::of_int(value).append_to::<BACK>(&mut self.body),
        }
        self.count += 1;
    }

    /// The sequence.
    pub fn finish(mut self) -> Pack<BACK> {
        self.body.extend(BACK.then_some(END));
        let mut pack = Pack(ThinBytes::from_body(&self.body));
        pack.set_count(self.count);
        pack
    }
}

impl Builder<false> {
    /// Appends the name of a field.
    pub(super) fn push_name(&mut self, name: Item<'_>) {
        Encoded::of_name(name).append_to::<false>(&mut self.body);
        self.count += 1;
    }
}
