//! Numbers of variable length: seven bits in each byte, the lowest first. The top bit says that more follow.

pub(super) fn put_number(bytes: &mut impl Extend<u8>, mut number: u64) {
    while number >= 0x80 {
        bytes.extend([number as u8 | 0x80]);
        number >>= 7;
    }
    bytes.extend([number as u8]);
}

#[inline(always)]
pub(super) fn take_number(bytes: &[u8], at: &mut usize) -> u64 {
    let (mut number, mut shift) = (u64::from(bytes[*at]), 7);
    *at += 1;
    while number >> shift != 0 {
        number = number ^ 1 << shift | u64::from(bytes[*at]) << shift;
        (*at, shift) = (*at + 1, shift + 7);
    }
    number
}

/// Writes bytes after their length.
pub(super) fn put_bytes(bytes: &mut Vec<u8>, more: &[u8]) {
    put_number(bytes, more.len() as u64);
    bytes.extend_from_slice(more);
}

#[inline(always)]
pub(super) fn take_bytes<'a>(bytes: &'a [u8], at: &mut usize) -> &'a [u8] {
    let len = take_number(bytes, at) as usize;
    *at += len;
    &bytes[*at - len..*at]
}

/// Ascending numbers, each stored as its distance from the one before.
#[derive(Clone, Copy)]
pub(crate) struct Ascending<'a>(pub(super) &'a [u8]);

impl<'a> Ascending<'a> {
    /// Replaces the content of `buffer`.
    pub(super) fn write(buffer: &'a mut Vec<u8>, numbers: impl Iterator<Item = u64>) -> Ascending<'a> {
        let mut last = 0;
        buffer.clear();
        numbers.for_each(|number| put_number(buffer, number - std::mem::replace(&mut last, number)));
        Ascending(buffer)
    }

    #[inline]
    pub(crate) fn count(self) -> usize {
        match self.0 {
            // Most lists are this short. The end of a loop would be mispredicted.
            [first, ..] if self.0.len() <= 2 => self.0.len() - usize::from(first >> 7),
            bytes => bytes.iter().filter(|byte| **byte < 0x80).count(),
        }
    }

    #[inline]
    pub(crate) fn iter(self) -> impl Iterator<Item = u64> {
        let (mut at, mut last) = (0, 0);
        std::iter::from_fn(move || {
            last += (at < self.0.len()).then(|| take_number(self.0, &mut at))?;
            Some(last)
        })
    }
}
