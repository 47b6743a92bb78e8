//! Doubles as text: the layout of Redis, with the shortest digits or those of Grisu2, and parsing like `strtod`.
//!
//! Redis writes integers and short fractions in plain notation and everything else as `d.ddde+XX`.

use std::io::Write;

use super::grisu::Decimal;
use super::integer::{IntegerText, ZEROS, append_integer, append_word, eight_digits, parse_integer};

/// Whole numbers up to this magnitude are written as integers (Redis: `double2ll`).
const WHOLE_MAX: f64 = (i64::MAX / 2) as f64;

/// A buffer for the text of any double.
pub type DoubleText = [u8; 32];

/// The value as an integer, if it is written and stored as one. Negative zero becomes 0.
#[inline]
pub fn as_whole(value: f64) -> Option<i64> {
    let whole = value as i64;
    (value.abs() <= WHOLE_MAX && whole as f64 == value).then_some(whole)
}

/// Appends `value` to `out` in the format that Redis uses for scores and RESP3 doubles: `inf`, `-inf`, `nan`,
/// `3`, `0.1`, `1.5e-10`, `1e+21`.
pub fn format_double(value: f64, out: &mut Vec<u8>) {
    if let Some(whole) = as_whole(value).filter(|whole| *whole != 0) {
        return append_integer(out, whole);
    }
    // No two numbers of up to 15 digits are the same double, so these digits are the fewest.
    let millionths = (value.abs() * 1e6 + 0.5) as i64;
    if !(1..1_000_000_000_000_000).contains(&millionths) || millionths as f64 / 1e6 != value.abs() {
        return format_digits(value, out);
    }
    if value < 0.0 {
        out.push(b'-');
    }
    append_integer(out, (value as i64).abs());
    // Of eight digits the first two are zeros: one is dropped, and the point takes the place of the other.
    let (digits, _) = eight_digits(millionths % 1_000_000).expect("six digits");
    let last_zeros = (digits ^ ZEROS).leading_zeros() as usize / 8;
    append_word(out, digits >> 16 << 8 | u64::from(b'.'), 7 - last_zeros);
}

/// Like [`format_double`], but without the special case for whole numbers: 1e17 is written as `1e+17`. DEBUG
/// DIGEST needs this format.
pub fn format_digits(value: f64, out: &mut Vec<u8>) {
    let mut buffer = DoubleText::default();
    let mut text = Cursor { buffer: &mut buffer, len: 0 };
    text.push_double(value, shortest_digits);
    out.extend_from_slice(text.finish());
}

/// Writes `value` to `buffer` as Redis stores a score in a listpack, and returns the text.
pub fn stored_double(value: f64, buffer: &mut DoubleText) -> &[u8] {
    let mut text = Cursor { buffer, len: 0 };
    match as_whole(value).filter(|whole| *whole != 0) {
        Some(whole) => text.push(IntegerText::new(whole).as_bytes()),
        None => text.push_double(value, Decimal::of),
    }
    text.finish()
}

/// The fewest digits that parse to `value`, which must be finite and positive.
fn shortest_digits(value: f64) -> Decimal {
    // The format is "d.ddde-XX": the digits, then the decimal exponent of the first digit.
    let mut buffer = DoubleText::default();
    let mut rest = &mut buffer[..];
    write!(rest, "{value:e}").expect("a double has at most 17 digits");
    let end = size_of::<DoubleText>() - rest.len();
    let e = buffer[..end].iter().rposition(|byte| *byte == b'e').expect("{:e} prints an exponent");
    let exponent = parse_integer(&buffer[e + 1..end]).expect("{:e} prints a decimal exponent") as i32;
    buffer[1] = buffer[0];
    let digits = &buffer[1..e.max(2)];
    Decimal::new(digits, exponent + 1 - digits.len() as i32)
}

/// A buffer and the number of bytes written to it so far.
struct Cursor<'a> {
    buffer: &'a mut DoubleText,
    len: usize,
}

impl<'a> Cursor<'a> {
    fn push(&mut self, bytes: &[u8]) {
        self.buffer[self.len..self.len + bytes.len()].copy_from_slice(bytes);
        self.len += bytes.len();
    }

    fn push_zeros(&mut self, count: i32) {
        (0..count).for_each(|_| self.push(b"0"));
    }

    fn finish(self) -> &'a [u8] {
        &self.buffer[..self.len]
    }

    /// Writes any double. `digits_of` is called only for a finite, positive one.
    fn push_double(&mut self, value: f64, digits_of: impl Fn(f64) -> Decimal) {
        if value.is_nan() {
            return self.push(b"nan");
        }
        if value.is_sign_negative() {
            self.push(b"-");
        }
        match value.abs() {
            0.0 => self.push(b"0"),
            f64::INFINITY => self.push(b"inf"),
            magnitude => self.push_decimal(&digits_of(magnitude), value < 0.0),
        }
    }

    fn push_decimal(&mut self, decimal: &Decimal, is_negative: bool) {
        let (digits, scale) = (decimal.digits(), decimal.scale);
        let count = digits.len() as i32;
        // The decimal exponent of the first digit.
        let exponent = scale + count - 1;
        let is_short_fraction = scale < 0 && (scale > -7 || exponent.abs() < 4);
        if scale >= 0 && exponent < count + 7 {
            self.push(digits);
            self.push_zeros(scale);
        } else if is_short_fraction && exponent < 0 {
            self.push(b"0.");
            self.push_zeros(-exponent - 1);
            self.push(digits);
        } else if is_short_fraction {
            self.push_with_point(digits, exponent as usize + 1);
        } else {
            // At most 18 digits, one less with a minus sign, as in Redis.
            self.push_with_point(&digits[..digits.len().min(18 - usize::from(is_negative))], 1);
            self.push(if exponent < 0 { b"e-" } else { b"e+" });
            self.push(IntegerText::new(i64::from(exponent.abs())).as_bytes());
        }
    }

    /// Writes `digits` with a decimal point after the first `before`, unless these are all.
    fn push_with_point(&mut self, digits: &[u8], before: usize) {
        let (whole, fraction) = digits.split_at(before);
        self.push(whole);
        if !fraction.is_empty() {
            self.push(b".");
            self.push(fraction);
        }
    }
}

/// Parses a double: decimal or hexadecimal digits with an optional sign and exponent, or `inf` or `infinity`
/// in any case. The whole text must match. `None` for anything else, for `nan`, and for values that overflow
/// or underflow (where `strtod` sets `ERANGE`).
pub fn parse_double(text: &[u8]) -> Option<f64> {
    let (negative, unsigned) = match text {
        [b'-', rest @ ..] => (true, rest),
        [b'+', rest @ ..] => (false, rest),
        _ => (false, text),
    };
    let magnitude = match unsigned {
        [b'0', b'x' | b'X', hex @ ..] => parse_hex(hex)?,
        _ if unsigned.eq_ignore_ascii_case(b"inf") || unsigned.eq_ignore_ascii_case(b"infinity") => {
            f64::INFINITY
        }
        [b'0'..=b'9' | b'.', ..] => {
            let value: f64 = std::str::from_utf8(unsigned).ok()?.parse().ok()?;
            let written_zero =
                unsigned.iter().take_while(|b| !matches!(b, b'e' | b'E')).all(|b| matches!(b, b'0' | b'.'));
            if value.is_infinite() || (value == 0.0 && !written_zero) {
                return None;
            }
            value
        }
        _ => return None,
    };
    Some(if negative { -magnitude } else { magnitude })
}

/// Parses the text after `0x`: C99 hexadecimal digits with an optional fraction and binary exponent.
fn parse_hex(text: &[u8]) -> Option<f64> {
    let (number, exponent) = match text.iter().position(|b| matches!(b, b'p' | b'P')) {
        Some(at) => (&text[..at], std::str::from_utf8(&text[at + 1..]).ok()?.parse::<i32>().ok()?),
        None => (text, 0),
    };
    let (mut value, mut scale, mut digits, mut point) = (0f64, exponent, 0, false);
    for &b in number {
        if b == b'.' && !point {
            point = true;
            continue;
        }
        value = value * 16.0 + f64::from((b as char).to_digit(16)?);
        digits += 1;
        scale -= if point { 4 } else { 0 };
    }
    let value = value * f64::from(scale).exp2();
    (digits > 0 && value.is_finite()).then_some(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(value: f64) -> String {
        let mut out = Vec::new();
        format_double(value, &mut out);
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn layouts() {
        let cases = [
            (0.0, "0"),
            (-0.0, "-0"),
            (3.0, "3"),
            (-1.5, "-1.5"),
            (0.1, "0.1"),
            (1e20, "1e+20"),
            (1234567.0, "1234567"),
            (12345678901234567890.0, "12345678901234567000"),
            (1e16, "10000000000000000"),
            (-1e18, "-1000000000000000000"),
            (1e19, "1e+19"),
            (1.5e-10, "1.5e-10"),
            (0.0001, "0.0001"),
            (1e-7, "1e-7"),
            (271.8281828459045, "271.8281828459045"),
            (f64::INFINITY, "inf"),
            (f64::NEG_INFINITY, "-inf"),
            (f64::NAN, "nan"),
            (1.7976931348623157e308, "1.7976931348623157e+308"),
        ];
        for (value, expect) in cases {
            assert_eq!(text(value), expect);
        }
    }

    #[test]
    fn few_decimals_are_written_like_any() {
        for step in 1..50_000u64 {
            let digits = step.wrapping_mul(0x9E37_79B9_7F4A_7C15) as i64 >> (8 + step % 55);
            let (value, mut expect) = (digits as f64 / 10f64.powi((step % 9) as i32), Vec::new());
            format_digits(value, &mut expect);
            assert!(value.fract() == 0.0 || text(value).as_bytes() == expect, "{value}");
        }
    }

    #[test]
    fn stored_texts() {
        let cases = [
            (0.0, "0"),
            (-0.0, "-0"),
            (1.5, "1.5"),
            (-3.0, "-3"),
            (1e18, "1000000000000000000"),
            (4e18, "4000000000000000000"),
            (5e18, "5e+18"),
            (12345678901234567890.0, "12345678901234567000"),
            (1e-7, "1e-7"),
            (0.0001, "0.0001"),
            (1.5e-10, "1.5e-10"),
            (483063.0681662313, "4.8306306816623133e+5"),
            (1234.5, "1234.5"),
            (f64::MAX, "1.7976931348623157e+308"),
            (-f64::MIN_POSITIVE, "-2.2250738585072014e-308"),
            (f64::INFINITY, "inf"),
            (f64::NEG_INFINITY, "-inf"),
            (f64::NAN, "nan"),
        ];
        for (score, text) in cases {
            assert_eq!(stored_double(score, &mut DoubleText::default()), text.as_bytes());
        }
    }

    #[test]
    fn both_texts_parse_to_the_value_and_rarely_differ() {
        let (mut random, mut different) = (crate::Random::new(5), 0);
        for _ in 0..100_000 {
            let value = (random.next_f64() - 0.5) * 10f64.powi(random.below(40) as i32 - 20);
            let (reply, mut buffer) = (text(value), DoubleText::default());
            let stored = stored_double(value, &mut buffer);
            assert_eq!((parse_double(reply.as_bytes()), parse_double(stored)), (Some(value), Some(value)));
            different += usize::from(reply.as_bytes() != stored);
        }
        assert!((1..2_000).contains(&different), "{different}");
    }

    #[test]
    fn parses_as_strtod() {
        for (text, value) in
            [("1", 1.0), ("-2.5e3", -2500.0), (".5", 0.5), ("5.", 5.0), ("0x10", 16.0), ("0x1.8p1", 3.0)]
        {
            assert_eq!(parse_double(text.as_bytes()), Some(value), "{text}");
        }
        assert_eq!(parse_double(b"+inf"), Some(f64::INFINITY));
        assert_eq!(parse_double(b"-Infinity"), Some(f64::NEG_INFINITY));
        for text in ["", "nan", " 1", "1 ", "1e", "abc", "1e999", "1e-999", "--1", "0x", "."] {
            assert_eq!(parse_double(text.as_bytes()), None, "{text}");
        }
    }
}
