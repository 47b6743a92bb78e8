//! Numbers as short printable text, without separators.
//!
//! A number is written in base 32, lowest digit first. Its last digit counts from `0`, and the others count from `P`.

const LAST: u8 = b'0';
const MORE: u8 = LAST + 32;

/// Appends `number`.
pub fn push(out: &mut Vec<u8>, mut number: u64) {
    while number >= 32 {
        out.push(MORE + (number % 32) as u8);
        number /= 32;
    }
    out.push(LAST + number as u8);
}

/// All numbers in `text`; `None` if it has anything else.
pub fn parse(text: &[u8]) -> Option<Vec<u64>> {
    let digit = |byte: &u8, zero| byte.checked_sub(zero).filter(|digit| *digit < 32).map(u64::from);
    let number = |digits: &[u8]| {
        let (last, lower) = digits.split_last()?;
        lower
            .iter()
            .try_rfold(digit(last, LAST)?, |high, byte| Some(high.checked_mul(32)? + digit(byte, MORE)?))
    };
    text.split_inclusive(|byte| *byte < MORE).map(number).collect()
}

/// Appends ascending `cores`. Each number has the count of skipped cores, and then a bit for each of the next four.
pub fn push_cores(out: &mut Vec<u8>, mut cores: &[u16]) {
    let mut next = 0;
    while let [first, rest @ ..] = cores {
        let (near, far) = rest.split_at(rest.partition_point(|core| core - first <= 4));
        push(
            out,
            near.iter().fold(u64::from(first - next) << 4, |bits, core| bits | 1 << (core - first - 1)),
        );
        (cores, next) = (far, first + 5);
    }
}

/// The cores that [`push_cores`] has written as `numbers`.
pub fn cores(numbers: &[u64]) -> Option<Vec<u16>> {
    let (mut cores, mut next) = (Vec::new(), 0u16);
    for number in numbers {
        let first = next.checked_add((number >> 4).try_into().ok()?)?;
        next = first.checked_add(5)?;
        cores.extend((first..next).filter(|core| (number << 1 | 1) >> (core - first) & 1 == 1));
    }
    Some(cores)
}
