//! Either a listpack or a box of a larger structure, in one word.
//!
//! A collection is a listpack while it is small and a boxed structure when it is large. An enum of the two
//! pointers would take two words in every entry. Both pointers are multiples of 8, so the lowest bit can tell
//! which one it is.

use std::marker::PhantomData;
use std::ptr::NonNull;

use super::listpack::Listpack;
use crate::slab::Mover;

/// This bit is set if the word points to a box.
const BOXED: usize = 1;

/// See the module documentation.
pub(super) struct PackedOr<T>(NonNull<u8>, PhantomData<Box<T>>);

/// The content of a [`PackedOr`].
pub(super) enum Form<Packed, Large> {
    Packed(Packed),
    Large(Large),
}

// SAFETY: this type owns either a listpack, which is plain bytes, or a box of `T`.
unsafe impl<T: Send> Send for PackedOr<T> {}
// SAFETY: a shared reference only gives access to a `&Listpack` or `&T`.
unsafe impl<T: Sync> Sync for PackedOr<T> {}

impl<T> PackedOr<T> {
    pub(super) fn packed(listpack: Listpack) -> PackedOr<T> {
        const { assert!(align_of::<T>() > BOXED) };
        PackedOr(listpack.into_raw(), PhantomData)
    }

    pub(super) fn large(large: Box<T>) -> PackedOr<T> {
        let pointer = NonNull::from(Box::leak(large)).cast::<u8>();
        PackedOr(pointer.map_addr(|address| address | BOXED), PhantomData)
    }

    /// The pointer to the box, or `None` for a listpack.
    fn boxed(&self) -> Option<NonNull<T>> {
        let address = self.0.addr().get();
        let untagged = || self.0.as_ptr().map_addr(|address| address & !BOXED).cast::<T>();
        // SAFETY: without the tag, this is the pointer that was passed to `large`, which is not null.
        (address & BOXED != 0).then(|| unsafe { NonNull::new_unchecked(untagged()) })
    }

    #[inline]
    pub(super) fn get(&self) -> Form<&Listpack, &T> {
        match self.boxed() {
            // SAFETY: this value owns the box, which is borrowed together with it.
            Some(large) => Form::Large(unsafe { large.as_ref() }),
            // SAFETY: a word without the tag came from `Listpack::into_raw`. The listpack is borrowed
            // together with this value.
            None => Form::Packed(unsafe { Listpack::ref_from_raw(&self.0) }),
        }
    }

    #[inline]
    pub(super) fn get_mut(&mut self) -> Form<&mut Listpack, &mut T> {
        match self.boxed() {
            // SAFETY: this value owns the box, which is borrowed exclusively together with it.
            Some(mut large) => Form::Large(unsafe { large.as_mut() }),
            // SAFETY: the same as in `get`, with an exclusive borrow. Any new value of the word is again the
            // pointer of a listpack, without the tag.
            None => Form::Packed(unsafe { Listpack::mut_from_raw(&mut self.0) }),
        }
    }

    /// Moves the listpack or the box if `mover` wants that. Returns the content of a box, which has more to move.
    pub(super) fn defragment(&mut self, mover: &mut Mover) -> Option<&mut T>
    where
        T: Default,
    {
        match self.get_mut() {
            Form::Packed(listpack) => listpack.defragment(mover),
            Form::Large(large) => {
                if mover.wants_value(large) {
                    *self = PackedOr::large(Box::new(std::mem::take(large)));
                }
            }
        }
        match self.get_mut() {
            Form::Packed(_) => None,
            Form::Large(large) => Some(large),
        }
    }
}

impl<T> Drop for PackedOr<T> {
    fn drop(&mut self) {
        match self.boxed() {
            // SAFETY: the pointer came from a box. This value owns it and does not use it afterwards.
            Some(large) => drop(unsafe { Box::from_raw(large.as_ptr()) }),
            // SAFETY: the pointer came from `Listpack::into_raw`. This value does not use it afterwards.
            None => drop(unsafe { Listpack::from_raw(self.0) }),
        }
    }
}

impl<T: Clone> Clone for PackedOr<T> {
    fn clone(&self) -> PackedOr<T> {
        match self.get() {
            Form::Packed(listpack) => PackedOr::packed(listpack.clone()),
            Form::Large(large) => PackedOr::large(Box::new(large.clone())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn holds_one_or_the_other_and_drops_it() {
        let token = std::rc::Rc::new(());
        let mut listpack = Listpack::new();
        listpack.push_back(b"one");
        let mut value = PackedOr::<std::rc::Rc<()>>::packed(listpack);
        match value.get_mut() {
            Form::Packed(listpack) => (0..1000).for_each(|_| listpack.push_back(b"another")),
            Form::Large(_) => panic!("it is packed"),
        }
        assert!(matches!(value.clone().get(), Form::Packed(listpack) if listpack.len() == 1001));
        value = PackedOr::large(Box::new(token.clone()));
        assert_eq!(std::rc::Rc::strong_count(&token), 2);
        let copy = value.clone();
        assert!(matches!(copy.get(), Form::Large(_)));
        assert_eq!(std::rc::Rc::strong_count(&token), 3);
        drop((value, copy));
        assert_eq!(std::rc::Rc::strong_count(&token), 1);
        assert_eq!(size_of::<PackedOr<String>>(), 8);
    }
}
