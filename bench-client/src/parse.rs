//! Parses the values of options: ranges, durations and rates.

use std::time::Duration;

/// Parses an integer from `LOW` to `HIGH`.
pub fn within<const LOW: usize, const HIGH: usize>(text: &str) -> Result<usize, String> {
    let number = text.parse::<usize>().ok().filter(|n| (LOW..=HIGH).contains(n));
    number.ok_or_else(|| format!("expected a number from {LOW} to {HIGH}"))
}

/// Parses `10s`, `500ms`, `2m` or `1h`. A plain number means seconds.
pub fn duration(text: &str) -> Result<Duration, String> {
    let digits = text.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let factor = match &text[digits.len()..] {
        "us" => 1e-6,
        "ms" => 1e-3,
        "s" | "" => 1.0,
        "m" => 60.0,
        "h" => 3600.0,
        _ => 0.0,
    };
    let seconds = digits.parse::<f64>().unwrap_or(0.0) * factor;
    let usable = seconds > 0.0 && seconds <= 30.0 * 86_400.0;
    if usable {
        Ok(Duration::from_secs_f64(seconds))
    } else {
        Err("expected a duration such as 10s, 500ms or 2m".into())
    }
}

/// Parses a positive factor, or `max`.
pub fn speed(text: &str) -> Result<f64, String> {
    let speed =
        if text == "max" { Some(f64::INFINITY) } else { text.parse().ok().filter(|s: &f64| s.is_finite()) };
    speed.filter(|speed| *speed > 0.0).ok_or_else(|| "expected a factor such as 2 or 0.5, or max".into())
}

/// Parses a positive rate. The suffixes `k` and `m` mean thousands and millions.
pub fn rate(text: &str) -> Result<f64, String> {
    let lower = text.to_ascii_lowercase();
    let (digits, factor) = match lower.as_bytes().last() {
        Some(b'k') => (&lower[..lower.len() - 1], 1e3),
        Some(b'm') => (&lower[..lower.len() - 1], 1e6),
        _ => (&lower[..], 1.0),
    };
    let rate = digits.parse::<f64>().unwrap_or(0.0) * factor;
    if rate > 0.0 && rate <= 1e9 {
        Ok(rate)
    } else {
        Err("expected a number of requests per second, such as 20000, 20k or 1.5m".into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_and_rates() {
        assert_eq!(duration("1.5s"), Ok(Duration::from_millis(1500)));
        assert_eq!(duration("250ms"), Ok(Duration::from_millis(250)));
        assert_eq!(duration("3"), Ok(Duration::from_secs(3)));
        assert_eq!((rate("20k"), rate("1.5m"), rate("7")), (Ok(20e3), Ok(1.5e6), Ok(7.0)));
        for wrong in ["", "x", "5y", "-1s", "nan", "0"] {
            assert!(duration(wrong).is_err() && rate(wrong).is_err(), "{wrong}");
        }
    }
}
