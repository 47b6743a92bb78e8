//! The slots whose last writes wait for the shares of siblings. Reads of other slots need not wait with them.

use base::Slot;

const WORDS: usize = 8;

/// The slots that were written since the first share that is not settled. Several slots have one bit.
#[derive(Default)]
pub struct Unsettled(Option<[u64; WORDS]>);

fn place(slot: Slot) -> (usize, u64) {
    (slot.index() / 64 % WORDS, 1 << (slot.index() % 64))
}

impl Unsettled {
    /// Notes that a share begins.
    pub(super) fn begin(&mut self) {
        self.0.get_or_insert_default();
    }

    /// The same if its slots are not known.
    pub fn begin_with_all(&mut self) {
        self.0 = Some([u64::MAX; WORDS]);
    }

    /// Notes that all shares are settled.
    #[inline]
    pub fn end(&mut self) {
        self.0 = None;
    }

    #[inline]
    pub fn has_begun(&self) -> bool {
        self.0.is_some()
    }

    /// Notes a write in `slot`, or in any.
    #[inline]
    pub(super) fn add(&mut self, slot: Option<Slot>) {
        match (&mut self.0, slot.map(place)) {
            (None, _) => {}
            (Some(words), Some((word, bit))) => words[word] |= bit,
            (Some(_), None) => self.begin_with_all(),
        }
    }

    #[inline]
    pub fn contains(&self, slot: Slot) -> bool {
        let (word, bit) = place(slot);
        self.0.as_ref().is_some_and(|words| words[word] & bit != 0)
    }
}
