//! The table of a hash, set or sorted set, which can be [frozen](crate::frozen).
//!
//! A reference count in each item would cost memory, and raising them all would take almost as long as a copy. So the
//! live table remains the only owner of its items. A frozen table is an *image* of its cells, which point to the same
//! items. An item that an image has is never changed, and the live table hands it to the image instead of freeing it.
//!
//! An item that is both in the live table and in some image is also in all later images. So the live table only asks
//! the latest image, and each image keeps the next one alive.

use std::mem::{self, ManuallyDrop};
use std::ops::Deref;
use std::ptr;
use std::sync::atomic::{Ordering, fence};
use std::sync::{Arc, Mutex, MutexGuard, Weak};

use base::probe::{self, Mark};

use super::segment::Segment;
use super::{Body, Item, Lookup, Table};
use crate::slab::Mover;

const NO_PANIC: &str = "a panic ends the process";

/// See the module documentation. Changing a frozen table panics.
pub struct Elements<T: Item>(State<T>);

enum State<T: Item> {
    Live { table: Table<T>, latest: Mutex<Weak<Image<T>>> },
    Frozen(Arc<Image<T>>),
}

struct Image<T: Item> {
    /// It does not own its items.
    cells: ManuallyDrop<Table<T>>,
    /// The live table may have moved to another core.
    kept: Mutex<Kept<T>>,
}

/// The owners of the items that are no longer in the live table.
struct Kept<T: Item> {
    items: Vec<T>,
    /// The live table, once it is deleted.
    table: Table<T>,
    next: Option<Arc<Image<T>>>,
}

/// The latest image of a table that is being changed, if it has one.
pub(crate) struct Keeper<T: Item>(Option<Arc<Image<T>>>);

impl<T: Item> Keeper<T> {
    /// Whether `item` must stay as it is.
    #[inline]
    pub(crate) fn needs(&self, item: &T) -> bool {
        let own = self.0.as_ref().and_then(|image| image.cells.get(item.key()));
        own.is_some_and(|own| ptr::eq(own.key(), item.key()))
    }

    /// Takes an item that has left the table.
    #[inline]
    pub(crate) fn discard(&self, item: T) {
        if let Some(image) = self.0.as_ref().filter(|_| self.needs(&item)) {
            probe::mark(Mark::FrozenTableKeepsItem);
            image.kept().items.push(item);
        }
    }
}

impl<T: Item> Elements<T> {
    /// A table that keeps the present items, whatever happens to this one.
    pub(crate) fn freeze(&self) -> Elements<T> {
        let State::Live { table, latest } = &self.0 else { unreachable!("only live values are frozen") };
        let cells = ManuallyDrop::new(Table { body: table.body.clone(), items: table.items });
        let kept = Mutex::new(Kept { items: Vec::new(), table: Table::new(), next: None });
        let image = Arc::new(Image { cells, kept });
        match mem::replace(&mut *latest.lock().expect(NO_PANIC), Arc::downgrade(&image)).upgrade() {
            Some(earlier) => earlier.kept().next = Some(image.clone()),
            None => fence(Ordering::Acquire),
        }
        Elements(State::Frozen(image))
    }

    #[inline]
    fn live(&mut self) -> (&mut Table<T>, Keeper<T>) {
        let State::Live { table, latest } = &mut self.0 else {
            unreachable!("a frozen value does not change")
        };
        let image = latest.get_mut().expect(NO_PANIC).upgrade();
        // Another thread may have read the items just before it dropped the image.
        fence(Ordering::Acquire);
        (table, Keeper(image))
    }

    /// See [`Table::lookup`].
    ///
    /// # Safety
    /// An item that the keeper needs is not changed, and only given to [`Keeper::discard`] if it leaves the table.
    #[inline]
    pub(crate) unsafe fn lookup(&mut self, key: &[u8]) -> (Lookup<'_, T>, Keeper<T>) {
        let (table, keeper) = self.live();
        (table.lookup(key), keeper)
    }

    /// Removes the item with this key, and calls `removed` with it.
    #[inline]
    pub(crate) fn remove<R>(&mut self, key: &[u8], removed: impl FnOnce(&T) -> R) -> Option<R> {
        let (table, keeper) = self.live();
        let item = table.remove(key)?;
        let result = removed(&item);
        keeper.discard(item);
        Some(result)
    }

    /// See [`Table::defragment`]. Nothing moves while there is an image.
    pub(crate) fn defragment(
        &mut self,
        cursor: u64,
        mover: &mut Mover,
        each: impl FnMut(&mut T, &mut Mover),
    ) -> u64 {
        match self.live() {
            (table, Keeper(None)) => table.defragment(cursor, mover, each),
            _ => 0,
        }
    }

    /// See [`Table::drain_some`].
    pub(crate) fn drain_some(&mut self, count: usize) -> bool {
        self.bequeath();
        let image = match mem::replace(&mut self.0, State::of(Table::new())) {
            State::Live { mut table, .. } => {
                let is_empty = table.drain_some(count);
                self.0 = State::of(table);
                return is_empty;
            }
            State::Frozen(image) => image,
        };
        // This also hides the image from the live table, which must not look up the freed items.
        let Some(mut image) = Arc::into_inner(image) else { return true };
        let rest = if image.drain_some(count) { image.kept().next.take() } else { Some(Arc::new(image)) };
        let Some(rest) = rest else { return true };
        self.0 = State::Frozen(rest);
        false
    }

    /// Gives the table of a deleted value to the latest image, if there is one.
    fn bequeath(&mut self) {
        if matches!(self.0, State::Live { .. })
            && let (table, Keeper(Some(image))) = self.live()
        {
            probe::mark(Mark::FrozenTableOutlivesKey);
            image.kept().table = mem::take(table);
        }
    }

    /// See [`ValueType::measure`](crate::ValueType::measure). It leaves at least half of the samples to other values.
    pub(crate) fn measure(&self, more_samples: &mut usize, bytes_of: impl Fn(&T) -> usize) -> usize {
        const SAMPLES_MIN: usize = 16;
        let count = self.len().min(SAMPLES_MIN + *more_samples / 2);
        *more_samples -= count.saturating_sub(SAMPLES_MIN);
        let bytes: usize = self.iter().take(count).map(|item| bytes_of(&item)).sum();
        self.memory_bytes() + bytes * self.len() / count.max(1)
    }

    /// See [`ValueType::unshared_bytes`](crate::ValueType::unshared_bytes).
    pub(crate) fn unshared_bytes(&self, total: usize) -> usize {
        let State::Frozen(image) = &self.0 else { return total };
        let (mut items, mut next) = (0, Some(image.clone()));
        while let Some(image) = next {
            let kept = image.kept();
            items += kept.items.len() + kept.table.len();
            next = kept.next.clone();
        }
        let cells = match &self.body {
            Body::Single(_) => 0,
            Body::Many(directory) => directory.unshared_bytes(),
        };
        total.min(cells + total.div_ceil(self.len().max(1)) * items)
    }
}

impl<T: Item> State<T> {
    fn of(table: Table<T>) -> State<T> {
        State::Live { table, latest: Mutex::default() }
    }
}

impl<T: Item> Image<T> {
    fn kept(&self) -> MutexGuard<'_, Kept<T>> {
        self.kept.lock().expect(NO_PANIC)
    }

    fn drain_some(&mut self, count: usize) -> bool {
        if let Body::Many(directory) = &mut self.cells.body
            && directory.drop_chunk()
        {
            return false;
        }
        let Kept { items, table, .. } = &mut *self.kept();
        items.truncate(items.len().saturating_sub(count));
        items.is_empty() && table.drain_some(count)
    }
}

impl<T: Item> Drop for Image<T> {
    fn drop(&mut self) {
        self.cells.body = Body::Single(Segment::EMPTY);
        // A long chain must not be dropped by recursion.
        let mut next = self.kept().next.take();
        while let Some(image) = next.and_then(Arc::into_inner) {
            next = image.kept().next.take();
        }
    }
}

impl<T: Item> Drop for Elements<T> {
    fn drop(&mut self) {
        self.bequeath();
    }
}

impl<T: Item> Deref for Elements<T> {
    type Target = Table<T>;

    #[inline]
    fn deref(&self) -> &Table<T> {
        match &self.0 {
            State::Live { table, .. } => table,
            State::Frozen(image) => &image.cells,
        }
    }
}

impl<T: Item> From<Table<T>> for Elements<T> {
    fn from(table: Table<T>) -> Self {
        Elements(State::of(table))
    }
}

impl<T: Item> Default for Elements<T> {
    fn default() -> Self {
        Table::new().into()
    }
}

impl<T: Item + Clone> Clone for Elements<T> {
    fn clone(&self) -> Self {
        Table::clone(self).into()
    }
}
