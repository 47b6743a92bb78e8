//! Iteration over packed entries. Listpacks can also be iterated from the back.

use super::{Item, Pack, Pos, Probe, entry, tail_len};

/// Iterator over the entries between two offsets.
#[derive(Clone)]
pub struct Iter<'a, const BACK: bool = true> {
    pack: &'a Pack<BACK>,
    front: usize,
    back: usize,
}

impl<'a, const BACK: bool> Iter<'a, BACK> {
    pub(super) fn new(pack: &'a Pack<BACK>, front: usize, back: usize) -> Self {
        Iter { pack, front, back }
    }

    /// See [`Pack::find`].
    pub(super) fn find_text(mut self, text: &[u8], skip: usize) -> Option<Pos> {
        let probe = Probe::of(text);
        loop {
            let (pos, item) = self.next()?;
            if probe.is(item) {
                return Some(pos);
            }
            for _ in 0..skip {
                self.next();
            }
        }
    }
}

impl<'a, const BACK: bool> Iterator for Iter<'a, BACK> {
    type Item = (Pos, Item<'a>);

    #[inline(always)]
    fn next(&mut self) -> Option<(Pos, Item<'a>)> {
        if self.front >= self.back {
            return None;
        }
        let (pos, (item, size)) = (Pos::at(self.front), entry::read(&self.pack.0.bytes()[self.front..]));
        self.front += size + tail_len::<BACK>(size);
        Some((pos, item))
    }
}

impl DoubleEndedIterator for Iter<'_, true> {
    #[inline]
    fn next_back(&mut self) -> Option<Self::Item> {
        if self.front >= self.back {
            return None;
        }
        let pos = self.pack.entry_before(self.back)?;
        self.back = pos.offset();
        Some((pos, self.pack.get(pos)))
    }
}
