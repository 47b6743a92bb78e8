//! A member of a large sorted set: score and text in one allocation, shared by two structures.
//!
//! The hash table finds a member by its text, the tree by its position in the order. The table owns the
//! allocation ([`Member`]) and the tree holds plain pointers to it ([`MemberRef`]). Only this module converts
//! between the two.
//!
//! ```text
//! Blob: [length][score: f64, little-endian][text ...]
//! ```

use std::cmp::Ordering;
use std::mem::ManuallyDrop;
use std::ptr::NonNull;

use super::super::blob::Blob;
use super::tree;
use crate::slab::Mover;
use crate::table::Item;

/// Size in bytes of the score before the text.
const SCORE: usize = size_of::<f64>();

/// An owned member.
pub(super) struct Member(Blob);

impl Member {
    pub(super) fn new(text: &[u8], score: f64) -> Member {
        Member(Blob::concat(&[&score.to_le_bytes(), text]))
    }

    pub(super) fn score(&self) -> f64 {
        score_of(&self.0)
    }

    pub(super) fn text(&self) -> &[u8] {
        &self.0.bytes()[SCORE..]
    }

    /// Bytes of allocated memory.
    pub(super) fn allocated(&self) -> usize {
        self.0.allocated()
    }

    /// A pointer to this member.
    ///
    /// # Safety
    /// The result and its copies are not used after the member is freed.
    pub(super) unsafe fn share(&self) -> MemberRef {
        MemberRef(self.0.address())
    }

    /// A copy that is to replace the member, if `mover` wants that.
    pub(super) fn moved(&self, mover: &mut Mover) -> Option<Member> {
        self.0.should_move(mover).then(|| Member(self.0.clone()))
    }
}

// SAFETY: the allocation of a blob does not move, the text never changes, and `Blob` is a `NonNull`.
unsafe impl Item for Member {
    fn key(&self) -> &[u8] {
        self.text()
    }

    fn into_raw(self) -> NonNull<u8> {
        self.0.into_raw()
    }

    unsafe fn from_raw(pointer: NonNull<u8>) -> Member {
        // SAFETY: the caller guarantees what `Blob::from_raw` requires.
        Member(unsafe { Blob::from_raw(pointer) })
    }
}

/// A pointer to a live member. The caller of [`Member::share`] guarantees that it is live.
#[derive(Clone, Copy)]
pub(super) struct MemberRef(NonNull<u8>);

// SAFETY: the member is `Send`, and it moves to another thread together with all pointers to it.
unsafe impl Send for MemberRef {}
// SAFETY: a shared reference only allows reading the member.
unsafe impl Sync for MemberRef {}

impl MemberRef {
    pub(super) fn score(&self) -> f64 {
        score_of(&self.blob())
    }

    /// The member's text.
    ///
    /// # Safety
    /// The member exists during all of `'a`.
    pub(super) unsafe fn text<'a>(self) -> &'a [u8] {
        // SAFETY: guaranteed by the caller.
        unsafe { &self.blob().bytes_during()[SCORE..] }
    }

    /// Changes the member's score.
    ///
    /// # Safety
    /// No other code accesses the member during this call.
    pub(super) unsafe fn set_score(self, score: f64) {
        self.blob().bytes_mut()[..SCORE].copy_from_slice(&score.to_le_bytes());
    }

    /// Compares in the order of a sorted set: by score, then by text. `own_score` is this member's score,
    /// which the caller already knows. Scores must not be NaN.
    pub(super) fn cmp(&self, own_score: f64, score: f64, text: &[u8]) -> Ordering {
        let by_score = own_score.partial_cmp(&score).expect("scores are not NaN");
        by_score.then_with(|| self.blob().bytes()[SCORE..].cmp(text))
    }

    /// The member's blob, for access in place.
    fn blob(&self) -> ManuallyDrop<Blob> {
        // SAFETY: the member exists, and this value is never dropped, so the member still has a single owner.
        ManuallyDrop::new(unsafe { Blob::from_raw(self.0) })
    }
}

impl tree::Item for MemberRef {
    fn key(self) -> f64 {
        self.score()
    }

    #[inline]
    fn prefetch(self) {
        base::prefetch::read(self.0.as_ptr());
    }
}

fn score_of(blob: &Blob) -> f64 {
    let bytes = blob.bytes().first_chunk::<SCORE>().expect("every member begins with its score");
    f64::from_le_bytes(*bytes)
}
