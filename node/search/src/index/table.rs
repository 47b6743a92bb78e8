//! A map from small numbers to values. It is nearly as fast as an array, but a number that is not in use takes only half
//! a byte. So memory comes back after scattered deletions, and nothing has to be renumbered.

use roaring::RoaringBitmap;

const PAGE: u32 = u64::BITS;

/// A page grows by room for this many values.
const GROWTH: usize = 4;

struct Page<T> {
    /// A bit for each number that has a value.
    members: u64,
    values: Vec<T>,
}

impl<T> Page<T> {
    /// Where the value of a number is, or else where it belongs.
    #[inline]
    fn place(&self, number: u32) -> Result<usize, usize> {
        if self.members == u64::MAX {
            return Ok((number % PAGE) as usize);
        }
        let bit = 1 << (number % PAGE);
        let before = (self.members & (bit - 1)).count_ones() as usize;
        if self.members & bit == 0 { Err(before) } else { Ok(before) }
    }
}

pub(crate) struct Table<T> {
    /// The last one is not empty.
    pages: Vec<Page<T>>,
    /// The pages that are not full.
    open: RoaringBitmap,
}

impl<T> Default for Table<T> {
    fn default() -> Table<T> {
        Table { pages: Vec::new(), open: RoaringBitmap::new() }
    }
}

impl<T> Table<T> {
    #[inline]
    pub(super) fn get(&self, number: u32) -> Option<&T> {
        let page = self.pages.get((number / PAGE) as usize)?;
        page.values.get(page.place(number).ok()?)
    }

    #[inline]
    pub(super) fn get_mut(&mut self, number: u32) -> Option<&mut T> {
        let page = self.pages.get_mut((number / PAGE) as usize)?;
        let place = page.place(number).ok()?;
        page.values.get_mut(place)
    }

    /// Gives a value the lowest number that is free.
    pub(super) fn add(&mut self, value: T) -> u32 {
        let number = match self.open.min() {
            Some(at) => at * PAGE + self.pages[at as usize].members.trailing_ones(),
            None => self.pages.len() as u32 * PAGE,
        };
        self.insert(number, value);
        number
    }

    /// Returns the old value.
    pub(super) fn insert(&mut self, number: u32, value: T) -> Option<T> {
        for at in self.pages.len() as u32..=number / PAGE {
            self.pages.push(Page { members: 0, values: Vec::new() });
            self.open.insert(at);
        }
        let page = &mut self.pages[(number / PAGE) as usize];
        let place = match page.place(number) {
            Ok(place) => return Some(std::mem::replace(&mut page.values[place], value)),
            Err(place) => place,
        };
        page.values.reserve_exact(GROWTH - page.values.len() % GROWTH);
        page.values.insert(place, value);
        page.members |= 1 << (number % PAGE);
        if page.members == u64::MAX {
            self.open.remove(number / PAGE);
        }
        None
    }

    pub(super) fn remove(&mut self, number: u32) -> Option<T> {
        let page = self.pages.get_mut((number / PAGE) as usize)?;
        let value = page.values.remove(page.place(number).ok()?);
        if page.members == u64::MAX {
            self.open.insert(number / PAGE);
        }
        page.members &= !(1 << (number % PAGE));
        trim(&mut page.values);
        while self.pages.pop_if(|page| page.members == 0).is_some() {
            self.open.remove(self.pages.len() as u32);
        }
        if self.pages.len() * 4 < self.pages.capacity() {
            trim(&mut self.pages);
        }
        Some(value)
    }

    /// The highest number in use.
    pub(super) fn last(&self) -> Option<u32> {
        self.pages.last().map(|page| (self.pages.len() as u32 - 1) * PAGE + page.members.ilog2())
    }

    /// Frees a value. Returns true if there was none.
    pub(super) fn drain(&mut self) -> bool {
        self.last().and_then(|last| self.remove(last)).is_none()
    }
}

/// Frees the spare room of a list, if that is more than a third. It moves the list, because the allocator leaves a block
/// as it is when it shrinks by less than half.
pub(super) fn trim<T>(list: &mut Vec<T>) {
    if list.len() * 3 < list.capacity() * 2 {
        let mut old = std::mem::replace(list, Vec::with_capacity(list.len()));
        list.append(&mut old);
    }
}
