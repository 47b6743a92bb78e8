//! Chooses the pages of this thread's heap that defragmentation empties.
//!
//! In each class, the emptiest pages are chosen, as many as the gaps of the others can take in. So moving blocks needs
//! no new page, and a class that is compact has none to empty.

use std::iter;

use super::class::CLASS_COUNT;
use super::heap;
use super::page::PageRef;

/// Number of pages that are compared at once. Each costs a cache miss.
const BATCH: usize = 64;

/// The choice of pages, which is made and undone in small steps. A thread has one at a time.
#[derive(Default)]
pub struct Evacuation {
    /// The index of the next class.
    class: usize,
    /// The gaps in the pages of the current class that stay, without those that chosen pages will fill.
    room: usize,
}

impl Evacuation {
    /// Chooses among some more pages. Returns false when all were seen.
    pub fn choose_some(&mut self) -> bool {
        let Some(heap) = heap::own() else { return false };
        let mut pages: Vec<PageRef> = match self.class {
            0 => Vec::new(),
            _ => iter::from_fn(|| heap.walk()).take(BATCH).collect(),
        };
        if pages.is_empty() && self.class < CLASS_COUNT {
            heap.begin_walk(self.class);
            (self.class, self.room) = (self.class + 1, 0);
            return true;
        }
        pages.sort_by_key(|page| page.used());
        self.room += pages.iter().map(|page| page.capacity() - page.used()).sum::<usize>();
        for page in &pages {
            // Its own gaps are lost, and its blocks fill others.
            let capacity = page.capacity();
            if self.room < capacity || !page.is_sparse() {
                break;
            }
            self.room -= capacity;
            heap.evacuate(*page);
        }
        !pages.is_empty()
    }

    /// Returns one page that has become empty to the kernel. Returns false if there is none.
    pub fn release_one() -> bool {
        heap::own().is_some_and(|heap| heap.release_emptied())
    }

    /// A step of the end: returns an empty page, or makes some others available again. Returns false when none is left.
    pub fn end_some() -> bool {
        Evacuation::release_one() || heap::own().is_some_and(|heap| (0..BATCH).all(|_| heap.reopen_page()))
    }
}
