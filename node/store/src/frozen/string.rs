//! Frozen strings.
//!
//! A string must stay in one piece, so it cannot share only some of its parts. Instead, a frozen string lets go of the
//! buffer while a command changes it in place, and keeps the old content of the changed pages.

use std::collections::BTreeMap;
use std::mem;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, Weak};

use base::probe::{self, Mark};
use bytes::Bytes;

/// The bytes that are kept for a change of one byte.
const PAGE: usize = 1024;

/// The address and the length of a buffer.
type Place = (usize, usize);

/// The frozen strings by their buffer. An entry has no room for that, and may move to another core. Only a change of a
/// long string that is shared looks here.
static FROZEN: Mutex<BTreeMap<Place, Vec<Weak<Mutex<Text>>>>> = Mutex::new(BTreeMap::new());

/// A string as it was at one moment.
#[derive(Clone)]
pub(crate) struct FrozenString(Arc<Mutex<Text>>);

struct Text {
    live: Bytes,
    /// The length that it had.
    len: usize,
    /// By their offset.
    old_pages: BTreeMap<usize, Box<[u8]>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("a panic ends the process")
}

/// `None` if the string is so short that a change may as well copy it.
fn place_of(buffer: &Bytes) -> Option<Place> {
    (buffer.len() > probe::limit(64 * 1024, 0)).then(|| (buffer.as_ptr().addr(), buffer.len()))
}

fn register(buffer: &Bytes, text: &Arc<Mutex<Text>>) {
    if let Some(place) = place_of(buffer) {
        lock(&FROZEN).entry(place).or_default().push(Arc::downgrade(text));
    }
}

impl FrozenString {
    pub(crate) fn of(live: &Bytes) -> FrozenString {
        let text =
            Arc::new(Mutex::new(Text { live: live.clone(), len: live.len(), old_pages: BTreeMap::new() }));
        register(live, &text);
        FrozenString(text)
    }

    pub(crate) fn len(&self) -> usize {
        lock(&self.0).len
    }

    /// Appends the bytes of `range` to `out`.
    pub(crate) fn read(&self, range: Range<usize>, out: &mut Vec<u8>) {
        let (text, mut at) = (lock(&self.0), range.start);
        while at < range.end {
            let (offset, source) = match text.old_pages.range(at / PAGE * PAGE..).next() {
                Some((&offset, page)) if offset <= at => (offset, &page[..]),
                Some((&offset, _)) => (0, &text.live[..offset]),
                None => (0, &text.live[..]),
            };
            let end = range.end.min(offset + source.len());
            out.extend_from_slice(&source[at - offset..end - offset]);
            at = end;
        }
    }
}

/// Calls `edit` while no frozen string shares the buffer. It may append, and change or cut off the `changed` bytes.
pub(crate) fn edit<R>(
    buffer: &mut Bytes,
    changed: impl Iterator<Item = Range<usize>>,
    edit: impl FnOnce(&mut Bytes) -> R,
) -> R {
    let place = place_of(buffer).filter(|_| !buffer.is_unique());
    let Some(frozen) = place.and_then(|place| lock(&FROZEN).remove(&place)) else { return edit(buffer) };
    probe::mark(Mark::FrozenStringKeepsPages);
    let frozen = Vec::from_iter(frozen.iter().filter_map(Weak::upgrade));
    let mut texts = Vec::from_iter(frozen.iter().map(|text| lock(text)));
    changed.for_each(|range| texts.iter_mut().for_each(|text| text.keep(&range)));
    texts.iter_mut().for_each(|text| drop(mem::take(&mut text.live)));
    let result = edit(buffer);
    texts.into_iter().for_each(|mut text| text.live = buffer.clone());
    frozen.iter().for_each(|text| register(buffer, text));
    result
}

impl Text {
    fn keep(&mut self, range: &Range<usize>) {
        for offset in (range.start / PAGE * PAGE..range.end.min(self.len)).step_by(PAGE) {
            self.old_pages
                .entry(offset)
                .or_insert_with(|| self.live[offset..self.len.min(offset + PAGE)].into());
        }
    }
}

impl Drop for Text {
    fn drop(&mut self) {
        let Some(place) = place_of(&self.live) else { return };
        let mut all = lock(&FROZEN);
        let mut others = all.remove(&place).unwrap_or_default();
        others.retain(|text| text.strong_count() > 0);
        if !others.is_empty() {
            all.insert(place, others);
        }
    }
}
