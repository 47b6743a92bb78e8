//! Compresses a long string slice by slice, so that clients are served in between.
//!
//! LZF has no frame: the concatenation of separately compressed slices is valid LZF for the whole string. Its
//! length comes first in the file, so nothing can be written before the last slice is done.

use crate::frozen::string::FrozenString;
use crate::lzf::Compressor;
use bytes::Bytes;

/// Bytes compressed in one step.
const SLICE: usize = 16 * 1024;
/// From this many bytes on, compression stops as soon as it saves too little.
const SAMPLE: usize = 4 * SLICE;

/// A string that waits for its compression.
pub struct LongString {
    pub text: FrozenString,
    /// The slices so far. They are kept separate, because a buffer that grows is copied in one step.
    pub packed: Vec<Bytes>,
    pub packed_len: usize,
    /// Bytes of `text` that are in `packed`.
    done: usize,
}

impl LongString {
    pub fn new(text: FrozenString) -> LongString {
        LongString { text, packed: Vec::new(), packed_len: 0, done: 0 }
    }

    /// Compresses the next slice. Returns whether another step should follow.
    pub fn step(&mut self, compressor: &mut Compressor) -> bool {
        let (mut slice, mut packed) = (Vec::new(), Vec::new());
        self.text.read(self.done..self.text.len().min(self.done + SLICE), &mut slice);
        compressor.compress(&slice, usize::MAX, &mut packed);
        self.done += slice.len();
        self.packed_len += packed.len();
        self.packed.push(packed.into_boxed_slice().into());
        self.done < self.text.len() && (self.done < SAMPLE || self.pays())
    }

    /// Whether `packed` is complete and worth writing.
    pub fn is_packed(&self) -> bool {
        self.done == self.text.len() && self.pays()
    }

    /// Saving less than an eighth is not worth a second copy in memory.
    fn pays(&self) -> bool {
        self.packed_len < self.done - self.done / 8
    }
}

#[cfg(test)]
mod tests {
    use base::Random;

    use crate::serialize::reader::Reader;
    use crate::serialize::writer::Writer;

    #[test]
    fn long_strings_are_compressed_in_steps_and_keep_their_place() {
        let mut random = Random::new(3);
        let noise: Vec<u8> = (0..100_000).map(|_| random.next_u64() as u8).collect();
        let texts =
            [b"abc".repeat(100_001), b"short".to_vec(), noise.clone(), [vec![0; 200_000], noise].concat()];
        let (mut writer, mut bytes) = (Writer::new(true), Vec::new());
        texts.iter().for_each(|text| writer.string(text));
        writer.take(1 << 20, &mut bytes);
        assert!(bytes.is_empty(), "one step does not compress it all");
        while !writer.is_empty() {
            writer.take(1000, &mut bytes);
        }
        assert!(bytes.len() < 220_000, "{}", bytes.len());
        let mut reader = Reader::new(&bytes);
        assert!(texts.iter().all(|text| reader.blob().unwrap()[..] == text[..]));
        assert_eq!(reader.left(), 0);
    }
}
