//! The numbers of Lua, which are doubles, as integers.

/// Converts `value` to an integer if that is exact.
pub(crate) fn as_integer(value: f64) -> Option<i64> {
    // -2^63 is exact as a double, 2^63 - 1 is not.
    let fits = (-9_223_372_036_854_775_808.0..9_223_372_036_854_775_808.0).contains(&value);
    (fits && value.fract() == 0.0).then_some(value as i64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn integers_that_fit() {
        assert_eq!(as_integer(9_007_199_254_740_991.0), Some(9_007_199_254_740_991));
        assert_eq!(as_integer(-9_223_372_036_854_775_808.0), Some(i64::MIN));
        for value in [9_223_372_036_854_775_808.0, 0.5, f64::NAN, f64::INFINITY] {
            assert_eq!(as_integer(value), None);
        }
    }
}
