//! Parses the scores that packed sorted sets store as text.

/// Parses the score text of a packed sorted set. `None` if it is not a number, or `nan`.
pub(super) fn parse_stored(text: &[u8]) -> Option<f64> {
    parse_short(text)
        .or_else(|| std::str::from_utf8(text).ok()?.parse().ok().filter(|score: &f64| !score.is_nan()))
}

/// Parses up to 15 digits with a point. Their number and the power of ten are exact doubles, so one division rounds
/// correctly (Clinger, "How to Read Floating Point Numbers Accurately", 1990).
#[inline]
fn parse_short(text: &[u8]) -> Option<f64> {
    let (sign, text) = text.strip_prefix(b"-").map_or((1.0, text), |rest| (-1.0, rest));
    if !(2..=16).contains(&text.len()) {
        return None;
    }
    let (mut digits, mut divisor) = (0i64, 0i64);
    for &byte in text {
        match byte {
            b'0'..=b'9' => (digits, divisor) = (digits * 10 + i64::from(byte - b'0'), divisor * 10),
            b'.' if divisor == 0 => divisor = 1,
            _ => return None,
        }
    }
    (divisor > 0).then(|| sign * digits as f64 / divisor as f64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_scores_are_parsed_exactly() {
        let mut random = base::Random::new(1);
        for _ in 0..100_000 {
            let len = 1 + random.below(18);
            let mut text: String = (0..len).map(|_| char::from(b'0' + random.below(10) as u8)).collect();
            text.insert(random.below(len + 1) as usize, '.');
            text.insert_str(0, ["", "-", ".", "--"][random.below(4) as usize]);
            assert_eq!(
                parse_stored(text.as_bytes()).map(f64::to_bits),
                text.parse().ok().map(f64::to_bits),
                "{text}"
            );
        }
    }
}
