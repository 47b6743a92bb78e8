//! Collects documents in any order. Joining bitmaps one by one would copy the growing result each time.

use roaring::RoaringBitmap;

use super::DocId;

/// From this many documents on, a bitmap is faster to add as a whole. So is one that is no smaller than those before it.
const LARGE: u64 = 4096;

#[derive(Default)]
pub(crate) struct Union {
    /// Documents are listed until setting bits is faster than sorting them.
    few: Vec<DocId>,
    largest: DocId,
    bits: Vec<u8>,
    whole: RoaringBitmap,
}

impl Union {
    #[inline]
    pub(crate) fn add(&mut self, doc: DocId) {
        match self.bits.get_mut(doc as usize / 8) {
            Some(byte) => *byte |= 1 << (doc % 8),
            None => self.add_beyond(doc),
        }
    }

    fn add_beyond(&mut self, doc: DocId) {
        self.few.push(doc);
        self.largest = self.largest.max(doc);
        if self.few.len() > 32 + self.largest as usize / 1024 {
            self.bits.resize((self.largest as usize / 8 + 1).next_power_of_two().max(1024), 0);
            self.few.drain(..).for_each(|doc| self.bits[doc as usize / 8] |= 1 << (doc % 8));
        }
    }

    /// Returns roughly how long that has taken, in nanoseconds.
    pub(crate) fn add_all(&mut self, docs: &RoaringBitmap) -> usize {
        if docs.len() < LARGE.min(self.whole.len()) {
            docs.iter().for_each(|doc| self.add(doc));
            return 50 + 3 * docs.len() as usize;
        }
        self.whole |= docs;
        self.whole.serialized_size()
    }

    /// Leaves it empty.
    pub(crate) fn take(&mut self) -> RoaringBitmap {
        let Union { mut few, bits, whole, .. } = std::mem::take(self);
        few.sort_unstable();
        let mut docs = RoaringBitmap::from_lsb0_bytes(0, &bits);
        docs.extend(few);
        docs | whole
    }
}
