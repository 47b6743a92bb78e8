//! Decimal integers: parsing arguments and formatting replies.

/// Parses an integer in canonical form: an optional `-`, then digits without leading zeros, and nothing else.
/// `None` for any other text. Redis accepts the same form wherever a command takes an integer.
pub fn parse_integer(text: &[u8]) -> Option<i64> {
    let (negative, digits) = match text {
        [b'-', rest @ ..] => (true, rest),
        _ => (false, text),
    };
    match digits {
        [] => return None,
        [b'0'] => return (!negative).then_some(0),
        [b'0', ..] => return None,
        _ if digits.len() > 19 => return None,
        _ => {}
    }
    let mut magnitude: u64 = 0;
    for &d in digits {
        let d = d.wrapping_sub(b'0');
        if d > 9 {
            return None;
        }
        // 19 digits stay below 10^19 < 2^64.
        magnitude = magnitude * 10 + u64::from(d);
    }
    if negative {
        (magnitude <= 1 << 63).then(|| (magnitude as i64).wrapping_neg())
    } else {
        i64::try_from(magnitude).ok()
    }
}

/// The two-digit texts 00 to 99.
const PAIRS: [[u8; 2]; 100] = {
    let mut pairs = [[0; 2]; 100];
    let mut number = 0;
    while number < 100 {
        pairs[number] = [b'0' + (number / 10) as u8, b'0' + (number % 10) as u8];
        number += 1;
    }
    pairs
};

/// Eight zeros, as the digits of [`eight_digits`].
pub(super) const ZEROS: u64 = u64::from_le_bytes([b'0'; 8]);

/// The digits of a number from 0 to 99,999,999, the first in the lowest byte, and how many of them are needless zeros.
/// They are stored as one word, because the CPU stalls if a copy reads what several stores have just written.
#[inline]
pub(super) fn eight_digits(value: i64) -> Option<(u64, usize)> {
    let value = u32::try_from(value).ok().filter(|value| *value < 100_000_000)?;
    let pair = |digits: u32| u64::from(u16::from_le_bytes(PAIRS[(digits % 100) as usize]));
    let word =
        pair(value / 1_000_000) | pair(value / 10_000) << 16 | pair(value / 100) << 32 | pair(value) << 48;
    Some((word, ((word ^ ZEROS).trailing_zeros() / 8).min(7) as usize))
}

/// Appends the lowest `len` bytes of `word`.
#[inline]
pub(super) fn append_word(out: &mut Vec<u8>, word: u64, len: usize) {
    let end = out.len() + len;
    out.extend_from_slice(&word.to_le_bytes());
    out.truncate(end);
}

/// Appends the decimal text of `value`.
#[inline]
pub fn append_integer(out: &mut Vec<u8>, value: i64) {
    match eight_digits(value) {
        Some((word, zeros)) => append_word(out, word >> (8 * zeros), 8 - zeros),
        None => out.extend_from_slice(IntegerText::of_any(value).as_bytes()),
    }
}

/// The decimal text of an integer, stored on the stack.
pub struct IntegerText {
    bytes: [u8; 20],
    start: u8,
}

impl IntegerText {
    /// The text of `value`.
    #[inline]
    pub fn new(value: i64) -> IntegerText {
        let Some((word, zeros)) = eight_digits(value) else { return IntegerText::of_any(value) };
        let mut bytes = [0; 20];
        bytes[12..].copy_from_slice(&word.to_le_bytes());
        IntegerText { bytes, start: 12 + zeros as u8 }
    }

    fn of_any(value: i64) -> IntegerText {
        let mut bytes = [0; 20];
        let mut start = bytes.len();
        let mut rest = value.unsigned_abs();
        // Two digits per step, because a division takes longer than a table lookup.
        while rest >= 10 {
            start -= 2;
            bytes[start..start + 2].copy_from_slice(&PAIRS[(rest % 100) as usize]);
            rest /= 100;
        }
        // One digit is left if the number of digits is odd, or if the value is 0.
        if rest > 0 || start == bytes.len() {
            start -= 1;
            bytes[start] = b'0' + rest as u8;
        }
        if value < 0 {
            start -= 1;
            bytes[start] = b'-';
        }
        IntegerText { bytes, start: start as u8 }
    }

    /// The digits, with a leading `-` for negative values.
    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes[usize::from(self.start)..]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_of_every_length() {
        for value in
            (0..19).map(|digits| 10i64.pow(digits)).flat_map(|ten| [ten - 1, ten, -ten, i64::MAX / ten])
        {
            assert_eq!(IntegerText::new(value).as_bytes(), value.to_string().as_bytes());
            let mut out = b":".to_vec();
            append_integer(&mut out, value);
            assert_eq!(out, format!(":{value}").as_bytes());
        }
    }

    #[test]
    fn canonical_only() {
        for (text, value) in [("0", 0), ("-1", -1), ("42", 42), ("9223372036854775807", i64::MAX)] {
            assert_eq!(parse_integer(text.as_bytes()), Some(value), "{text}");
        }
        assert_eq!(parse_integer(b"-9223372036854775808"), Some(i64::MIN));
        let bad =
            ["", "-", "+1", "01", "-0", " 1", "1 ", "1a", "9223372036854775808", "99999999999999999999"];
        for text in bad {
            assert_eq!(parse_integer(text.as_bytes()), None, "{text}");
        }
    }

    #[test]
    fn text_round_trips() {
        let some = [1234567890123, 1010, -100_200_300, i64::MAX, i64::MIN];
        for value in (-1100..=1100).chain(some) {
            assert_eq!(IntegerText::new(value).as_bytes(), value.to_string().as_bytes());
            assert_eq!(parse_integer(IntegerText::new(value).as_bytes()), Some(value));
        }
    }
}
