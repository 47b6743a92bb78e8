//! The bytes of orders, reports and hits. A struct is its fields in order, a list begins with its length, and an option or
//! a variant with one byte. Integers are little-endian.

use base::{NodeId, Slot};

use super::{Fault, Opening, Order, Question, Report, Split, Step};
use crate::Statistics;
use crate::job::Rank;
use crate::scalar::Scalar;
use crate::text::Bytes;

/// The deepest nesting of lists in a value.
const DEPTH_MAX: usize = 128;

/// Something that parts send.
pub trait Wire: Sized {
    /// Appends its bytes.
    fn put(&self, out: &mut Vec<u8>);

    /// Takes one off the front; `None` if the bytes are malformed.
    fn take(rest: &mut &[u8]) -> Option<Self>;

    /// Its bytes.
    fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.put(&mut out);
        out
    }

    /// The reverse. It ignores further bytes, so later versions can append fields.
    fn decode(mut bytes: &[u8]) -> Option<Self> {
        Self::take(&mut bytes)
    }
}

/// Implements [`Wire`] for a struct with these fields.
macro_rules! wire_struct {
    ($name:ident: $($field:tt),*) => {
        impl $crate::Wire for $name {
            fn put(&self, out: &mut Vec<u8>) {
                $($crate::Wire::put(&self.$field, out);)*
            }

            fn take(rest: &mut &[u8]) -> Option<$name> {
                Some($name { $($field: $crate::Wire::take(rest)?),* })
            }
        }
    };
}
pub(crate) use wire_struct;

wire_struct!(Question: id, opening, order);
wire_struct!(Opening: command, definition, caller, readable);
wire_struct!(Order: step, is_first, splits, statistics);
wire_struct!(Split: slot, target, copies);
wire_struct!(Statistics: documents, words, having);
wire_struct!(Report: slots, masters, splits, statistics, has_more, total, summary, runs);
wire_struct!(Fault: text, may_pass);

/// Implements [`Wire`] with an expression for each direction.
macro_rules! wire {
    ($(<$($generic:ident),*>)? for $type:ty, |$this:ident, $out:ident| $put:expr, |$rest:ident| $take:expr) => {
        impl$(<$($generic: Wire),*>)? Wire for $type {
            #[inline]
            fn put(&self, $out: &mut Vec<u8>) {
                let $this = self;
                $put
            }

            #[inline]
            fn take($rest: &mut &[u8]) -> Option<Self> {
                $take
            }
        }
    };
}

#[inline]
fn take_array<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    rest.split_off(..N)?.try_into().ok()
}

#[inline]
fn put_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    bytes.len().put(out);
    out.extend_from_slice(bytes);
}

/// Appends what `write` appends, behind its length.
pub(super) fn put_with_len(out: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>)) {
    0_usize.put(out);
    let start = out.len();
    write(out);
    let len = (out.len() - start) as u64;
    out[start - COUNT_LEN..start].copy_from_slice(&len.to_le_bytes()[..COUNT_LEN]);
}

#[inline]
pub(super) fn take_bytes<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let len = usize::take(rest)?;
    rest.split_off(..len)
}

/// Counts have 48 bits, so that their sums cannot overflow.
const COUNT_LEN: usize = 6;

wire!(for u64, |this, out| out.extend_from_slice(&this.to_le_bytes()[..COUNT_LEN]), |rest| {
    let mut bytes = [0; 8];
    bytes[..COUNT_LEN].copy_from_slice(rest.split_off(..COUNT_LEN)?);
    Some(u64::from_le_bytes(bytes))
});
wire!(for usize, |this, out| (*this as u64).put(out), |rest| u64::take(rest)?.try_into().ok());
wire!(for bool, |this, out| out.push(u8::from(*this)), |rest| Some(*rest.split_off_first()? != 0));
wire!(for f64, |this, out| out.extend(this.to_le_bytes()), |rest| take_array(rest).map(f64::from_le_bytes));
wire!(for Slot, |this, out| out.extend(this.number().to_le_bytes()), |rest| {
    Slot::new(u16::from_le_bytes(take_array(rest)?))
});
wire!(for NodeId, |this, out| put_bytes(this.as_bytes(), out), |rest| NodeId::from_bytes(take_bytes(rest)?).ok());
wire!(for Vec<u8>, |this, out| put_bytes(this, out), |rest| take_bytes(rest).map(Vec::from));
wire!(for Bytes, |this, out| put_bytes(this, out), |rest| take_bytes(rest).map(Bytes::from));
wire!(for String, |this, out| put_bytes(this.as_bytes(), out), |rest| String::from_utf8(Wire::take(rest)?).ok());
wire!(for Step, |this, out| out.push(*this as u8), |rest| {
    let byte = *rest.split_off_first()?;
    [Step::Pin, Step::Count, Step::Find, Step::Confirm, Step::Cancel].into_iter().find(|step| *step as u8 == byte)
});
wire!(for Rank, |this, out| {
    this.0.put(out);
    this.1.put(out)
}, |rest| Some(Rank(Wire::take(rest)?, Wire::take(rest)?)));
wire!(<A, B> for (A, B), |this, out| {
    this.0.put(out);
    this.1.put(out)
}, |rest| Some((A::take(rest)?, B::take(rest)?)));
wire!(<A, B, C> for (A, B, C), |this, out| {
    this.0.put(out);
    this.1.put(out);
    this.2.put(out)
}, |rest| Some((A::take(rest)?, B::take(rest)?, C::take(rest)?)));
wire!(<T> for Vec<T>, |this, out| {
    this.len().put(out);
    this.iter().for_each(|one| one.put(out))
}, |rest| (0..usize::take(rest)?).map(|_| T::take(rest)).collect());
wire!(<T> for Option<T>, |this, out| {
    this.is_some().put(out);
    this.iter().for_each(|one| one.put(out))
}, |rest| if bool::take(rest)? { T::take(rest).map(Some) } else { Some(None) });
wire!(<T, E> for Result<T, E>, |this, out| {
    this.is_ok().put(out);
    match this {
        Ok(value) => value.put(out),
        Err(error) => error.put(out),
    }
}, |rest| if bool::take(rest)? { T::take(rest).map(Ok) } else { E::take(rest).map(Err) });
wire!(for Scalar, |this, out| match this {
    Scalar::Null => out.push(0),
    Scalar::Number(number) => put_variant(1, number, out),
    Scalar::Text(text) => put_variant(2, text, out),
    Scalar::List(list) => put_variant(3, list, out),
    Scalar::Shown(shown) => put_variant(4, &**shown, out),
}, |rest| take_scalar(rest, 0));

fn put_variant(variant: u8, value: &impl Wire, out: &mut Vec<u8>) {
    out.push(variant);
    value.put(out);
}

fn take_scalar(rest: &mut &[u8], depth: usize) -> Option<Scalar> {
    match rest.split_off_first()? {
        0 => Some(Scalar::Null),
        1 => Wire::take(rest).map(Scalar::Number),
        2 => Wire::take(rest).map(Scalar::Text),
        3 if depth < DEPTH_MAX => (0..usize::take(rest)?)
            .map(|_| take_scalar(rest, depth + 1))
            .collect::<Option<_>>()
            .map(Scalar::List),
        4 if depth < DEPTH_MAX => {
            Some(Scalar::Shown(Box::new((take_scalar(rest, depth + 1)?, Wire::take(rest)?))))
        }
        _ => None,
    }
}
