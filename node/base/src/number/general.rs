//! Doubles with a given number of significant digits: C's `%g`.

/// Formats `value` like C's `printf("%.*g", precision, value)`. `precision` must not be 0.
pub fn format_general(value: f64, precision: usize) -> String {
    if value.is_nan() {
        return if value.is_sign_negative() { "-nan" } else { "nan" }.to_owned();
    }
    if value.is_infinite() {
        return if value < 0.0 { "-inf" } else { "inf" }.to_owned();
    }
    // Up to 15 digits come back from a double as they went in, so if the shortest text has no more, it is the rounded one.
    if (1e-4..1e15).contains(&value.abs()) {
        let shortest = value.to_string();
        let is_exact = precision <= 15 || value.fract() == 0.0;
        if is_exact && shortest.bytes().filter(u8::is_ascii_digit).count() <= precision {
            return shortest;
        }
    }
    // Round to the number of digits shown first, because the exponent of the rounded number decides the format.
    let text = format!("{value:.*e}", precision - 1);
    let (mantissa, exponent) = text.split_once('e').expect("{:e} prints an exponent");
    let exponent: i32 = exponent.parse().expect("{:e} prints a decimal exponent");
    if exponent < -4 || exponent >= precision as i32 {
        let sign = if exponent < 0 { '-' } else { '+' };
        return format!("{}e{sign}{:02}", without_zeros(mantissa), exponent.unsigned_abs());
    }
    let decimals = (precision as i32 - 1 - exponent) as usize;
    without_zeros(&format!("{value:.decimals$}")).to_owned()
}

/// Removes trailing zeros from a decimal fraction.
fn without_zeros(text: &str) -> &str {
    if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.') } else { text }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prints_as_c_does() {
        let cases = [
            (0.0, "0"),
            (100.0, "100"),
            (0.1, "0.1"),
            (-5e3, "-5000"),
            (0.3e-3, "0.0003"),
            (1e-5, "1e-05"),
            (1e14, "1e+14"),
            (99_999_999_999_999.0, "99999999999999"),
            (999_999_999_999_999.0, "1e+15"),
            (1.0 / 3.0, "0.33333333333333"),
            (1e100, "1e+100"),
            (f64::INFINITY, "inf"),
        ];
        for (value, text) in cases {
            assert_eq!(format_general(value, 14), text);
        }
        assert_eq!(format_general(1234.5678, 3), "1.23e+03");
    }

    #[test]
    fn texts_of_17_digits() {
        let cases = [
            (0.1, "0.10000000000000001"),
            (1.5, "1.5"),
            (-0.0, "-0"),
            (3.0, "3"),
            (1e16, "10000000000000000"),
            (1e17, "1e+17"),
            (1e30, "1e+30"),
            (0.0001, "0.0001"),
            (0.00001, "1.0000000000000001e-05"),
            (1.7976931348623157e308, "1.7976931348623157e+308"),
            (100.0, "100"),
        ];
        for (number, text) in cases {
            assert_eq!(format_general(number, 17), text);
        }
    }
}
