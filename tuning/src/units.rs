//! Formats and parses sizes and counts.

const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;

/// Formats a number of bytes with three significant digits.
pub fn bytes(bytes: u64) -> String {
    let (unit, name) = match bytes {
        u64::MAX => return "unlimited".to_owned(),
        GIB.. => (GIB, "GiB"),
        MIB.. => (MIB, "MiB"),
        KIB.. => (KIB, "KiB"),
        _ => return format!("{bytes} B"),
    };
    let number = bytes as f64 / unit as f64;
    if number < 10.0 && !bytes.is_multiple_of(unit) {
        format!("{number:.2} {name}")
    } else if number < 100.0 && !bytes.is_multiple_of(unit) {
        format!("{number:.1} {name}")
    } else {
        format!("{number:.0} {name}")
    }
}

/// Parses a count such as `100M`, `1.5k`, `1e8` or `2,500,000` (powers of 1000), for clap.
///
/// # Errors
/// The text is not a count.
pub fn parse_count(text: &str) -> Result<u64, String> {
    scaled(
        text,
        &[
            ("k", 1e3),
            ("m", 1e6),
            ("g", 1e9),
            ("b", 1e9),
            ("thousand", 1e3),
            ("million", 1e6),
            ("billion", 1e9),
        ],
    )
}

/// Parses a size such as `300`, `4k`, `1gb` or `64GiB` (powers of 1024, as in `redis.conf`), for clap.
///
/// # Errors
/// The text is not a size.
pub fn parse_bytes(text: &str) -> Result<u64, String> {
    let mut units = Vec::new();
    for (prefix, unit) in [("k", KIB), ("m", MIB), ("g", GIB), ("t", GIB * KIB)] {
        let names: [&'static str; 4] = match prefix {
            "k" => ["k", "kb", "ki", "kib"],
            "m" => ["m", "mb", "mi", "mib"],
            "g" => ["g", "gb", "gi", "gib"],
            _ => ["t", "tb", "ti", "tib"],
        };
        units.extend(names.map(|name| (name, unit as f64)));
    }
    units.extend(["b", "byte", "bytes"].map(|name| (name, 1.0)));
    scaled(text, &units)
}

fn scaled(text: &str, units: &[(&str, f64)]) -> Result<u64, String> {
    let lower = text.trim().to_ascii_lowercase();
    let split = lower.trim_end_matches(|c: char| c.is_ascii_alphabetic()).len();
    let (number, unit) = lower.split_at(split);
    let groups_by_point =
        number.trim().split_once('.').is_some_and(|(_, end)| end.len() == 3 && !end.contains('e'));
    let number: f64 = ungrouped(number.trim())
        .ok_or(format!("{text:?} is not a number such as 1500000, 1,500,000 or 1.5M"))?;
    let scale = match unit {
        "" => 1.0,
        unit => units.iter().find(|(name, _)| *name == unit).ok_or(format!("unknown unit {unit:?}"))?.1,
    };
    if !(0.0..u64::MAX as f64).contains(&(number * scale)) {
        Err(format!("{text:?} is out of range"))
    } else if scale == 1.0 && groups_by_point {
        Err(format!("{text:?} is ambiguous: write it without the period"))
    } else {
        Ok((number * scale).round() as u64)
    }
}

/// Parses a number whose thousands may be set apart. `1,5` is refused rather than taken for 15.
fn ungrouped(number: &str) -> Option<f64> {
    const SEPARATORS: [char; 4] = [',', '_', ' ', '\''];
    let is_three_digits = |group: &str| group.bytes().take_while(u8::is_ascii_digit).count() == 3;
    number
        .split(SEPARATORS)
        .skip(1)
        .all(is_three_digits)
        .then(|| number.replace(SEPARATORS, "").parse().ok())?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_for_people() {
        assert_eq!(bytes(17), "17 B");
        assert_eq!(bytes(8 * MIB), "8 MiB");
        assert_eq!(bytes(3 * GIB / 2), "1.50 GiB");
        assert_eq!(bytes(23 * GIB + GIB / 2), "23.5 GiB");
        assert_eq!(bytes(u64::MAX), "unlimited");
    }

    #[test]
    fn sizes_of_people() {
        assert_eq!(parse_count("100M"), Ok(100_000_000));
        assert_eq!(parse_count("1.5k"), Ok(1500));
        for text in ["2,500,000", "2_500_000", "2 500 000", "2.5e6", "2.5 million", "2,500k"] {
            assert_eq!(parse_count(text), Ok(2_500_000), "{text}");
        }
        for text in ["1,5M", "100.000", "1.000.000", "1e30", ""] {
            assert!(parse_count(text).is_err(), "{text}");
        }
        assert_eq!(parse_bytes("2Gi"), Ok(2 * GIB));
        assert_eq!(parse_bytes("300"), Ok(300));
        assert_eq!(parse_bytes("4k"), Ok(4096));
        assert_eq!(parse_bytes("2 GiB"), Ok(2 * GIB));
        assert!(parse_bytes("2 foot").is_err() && parse_count("many").is_err() && parse_count("-1").is_err());
    }
}
