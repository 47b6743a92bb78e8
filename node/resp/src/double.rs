//! Doubles as text: formatted with the fewest digits that parse to the same value, parsed like `strtod`.
//!
//! Rust's `{:e}` gives the same digits as Redis; only the layout differs. Redis writes integers and short
//! fractions in plain notation and everything else as `d.ddde+XX`.

use std::io::Write;

use crate::integer::{ZEROS, append_integer, append_word, eight_digits, parse_integer};

/// Whole numbers up to this magnitude are written as integers (Redis: `double2ll`).
const WHOLE_MAX: f64 = (i64::MAX / 2) as f64;

/// Appends `value` to `out` in the format that Redis uses for scores and RESP3 doubles: `inf`, `-inf`, `nan`,
/// `3`, `0.1`, `1.5e-10`, `1e+21`.
pub fn format_double(value: f64, out: &mut Vec<u8>) {
    let whole = value as i64;
    if value != 0.0 && value.abs() <= WHOLE_MAX && whole as f64 == value {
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
    append_integer(out, whole.abs());
    // Of eight digits the first two are zeros: one is dropped, and the point takes the place of the other.
    let (digits, _) = eight_digits(millionths % 1_000_000).expect("six digits");
    let last_zeros = (digits ^ ZEROS).leading_zeros() as usize / 8;
    append_word(out, digits >> 16 << 8 | u64::from(b'.'), 7 - last_zeros);
}

/// Like [`format_double`], but without the special case for whole numbers: 1e17 is written as `1e+17`. DEBUG
/// DIGEST needs this format.
pub fn format_digits(value: f64, out: &mut Vec<u8>) {
    if value.is_nan() {
        return out.extend_from_slice(b"nan");
    }
    if value.is_infinite() {
        return out.extend_from_slice(if value > 0.0 { b"inf" } else { b"-inf" });
    }
    if value.is_sign_negative() {
        out.push(b'-');
    }
    // The format is "d.ddde-XX": the shortest digits, then the decimal exponent of the first digit.
    let mut buffer = [0; 32];
    let mut rest = &mut buffer[..];
    write!(rest, "{:e}", value.abs()).expect("a double has at most 17 digits");
    let end = 32 - rest.len();
    let e = buffer[..end].iter().rposition(|byte| *byte == b'e').expect("{:e} prints an exponent");
    let exponent = parse_integer(&buffer[e + 1..end]).expect("{:e} prints a decimal exponent") as i32;
    buffer[1] = buffer[0];
    let digits = &buffer[1..e.max(2)];
    let count = digits.len() as i32;
    // The decimal exponent of the last digit.
    let scale = exponent - (count - 1);
    if scale >= 0 && exponent < count + 7 {
        out.extend_from_slice(digits);
        out.resize(out.len() + scale as usize, b'0');
    } else if scale < 0 && (scale > -7 || exponent.abs() < 4) {
        plain_fraction(digits, exponent, out);
    } else {
        out.push(digits[0]);
        if count > 1 {
            out.push(b'.');
            out.extend_from_slice(&digits[1..]);
        }
        out.push(b'e');
        out.push(if exponent < 0 { b'-' } else { b'+' });
        out.extend_from_slice(exponent.unsigned_abs().to_string().as_bytes());
    }
}

fn plain_fraction(digits: &[u8], exponent: i32, out: &mut Vec<u8>) {
    if exponent < 0 {
        out.extend_from_slice(b"0.");
        out.resize(out.len() + (-exponent - 1) as usize, b'0');
        out.extend_from_slice(digits);
    } else {
        let (whole, fraction) = digits.split_at(exponent as usize + 1);
        out.extend_from_slice(whole);
        out.push(b'.');
        out.extend_from_slice(fraction);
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
