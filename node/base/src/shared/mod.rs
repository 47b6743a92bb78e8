//! Containers whose clones share their memory until one of them changes.
//!
//! Large values are built from them, so that a snapshot can keep a value as it is without copying it.

mod map;
#[cfg(test)]
mod tests;
mod vec;

use std::cell::Cell;
use std::collections::VecDeque;
use std::ops::{Deref, DerefMut};
use std::ptr;
use std::sync::Arc;
use std::sync::atomic::{Ordering, fence};

pub use map::{SharedMap, SharedSet};
pub use vec::SharedVec;

use crate::probe::{self, Mark};

/// Maximum number of items in a chunk, which is what a change copies after a clone.
const CHUNK: usize = 256;

/// A box that copies its content at the first change after a clone.
#[derive(Default)]
pub struct Shared<T>(Arc<T>);

thread_local! {
    /// Set during [`deep_clone`]. That lets the derived `Clone` of each container serve for both kinds of clone.
    static IS_DEEP: Cell<bool> = const { Cell::new(false) };
}

/// A clone that shares nothing. Two keys must not, because each is counted in the memory of its own core.
pub fn deep_clone<T: Clone>(value: &T) -> T {
    let was_deep = IS_DEEP.replace(true);
    let clone = value.clone();
    IS_DEEP.set(was_deep);
    clone
}

impl<T: Clone> Clone for Shared<T> {
    fn clone(&self) -> Self {
        if IS_DEEP.get() { Shared::new(T::clone(self)) } else { Shared(self.0.clone()) }
    }
}

impl<T> Shared<T> {
    /// Boxes `value`.
    pub fn new(value: T) -> Shared<T> {
        Shared(Arc::new(value))
    }

    /// Whether a clone has the same content.
    #[inline]
    pub fn is_shared(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }

    /// Moves the content to a new allocation, unless it is shared.
    pub fn relocate(&mut self) {
        // Allocated first, or the allocator would return the same block.
        let mut new = Arc::new_uninit();
        let place = Arc::get_mut(&mut new).expect("it is new");
        // SAFETY: nothing can panic between reading the pointer and overwriting it, and `new` is written before its use.
        unsafe {
            let moved = match Arc::try_unwrap(ptr::read(&self.0)) {
                Ok(value) => {
                    place.write(value);
                    new.assume_init()
                }
                Err(shared) => shared,
            };
            ptr::write(&mut self.0, moved);
        }
    }
}

impl<T: Clone> Shared<T> {
    #[cold]
    fn unshare(&mut self) {
        probe::mark(Mark::SharedPartIsCopied);
        *self = Shared::new(T::clone(self));
    }
}

impl<T> Deref for Shared<T> {
    type Target = T;

    #[inline]
    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T: Clone> DerefMut for Shared<T> {
    /// Unlike `Arc::make_mut`, this needs no locked instruction.
    #[inline]
    fn deref_mut(&mut self) -> &mut T {
        if self.is_shared() {
            self.unshare();
        }
        fence(Ordering::Acquire);
        // SAFETY: this is the only strong reference, and weak ones are never made. The fence orders the reads of a
        // thread that has dropped its clone before the writes of this one.
        unsafe { &mut *Arc::as_ptr(&self.0).cast_mut() }
    }
}

fn has_room<T>(chunk: &VecDeque<T>) -> bool {
    chunk.len() < probe::limit(CHUNK, 4)
}

fn remove_from<T>(chunk: &mut VecDeque<T>, offset: usize) -> T {
    if chunk.len() < chunk.capacity() / 8 {
        chunk.shrink_to(2 * chunk.len());
    }
    chunk.remove(offset).expect("the caller has found it")
}

/// Up to `count` evenly spaced indexes below `len`.
pub fn samples(len: usize, count: usize) -> impl ExactSizeIterator<Item = usize> {
    let count = count.min(len);
    (0..count).map(move |sample| (2 * sample + 1) * len / (2 * count))
}

/// Estimates how many of the `bytes` of `len` similar parts are in those for which `counts` returns true.
pub fn estimate_bytes(bytes: usize, len: usize, counts: impl Fn(usize) -> bool) -> usize {
    let samples = samples(len, 32);
    bytes / samples.len().max(1) * samples.filter(|at| counts(*at)).count()
}
