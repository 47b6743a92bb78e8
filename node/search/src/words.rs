//! Reads the arguments of a command one after another.

use std::str::FromStr;

use crate::{Result, shown};

/// The arguments that are not read yet.
pub(crate) struct Words<'a>(pub(crate) &'a [&'a [u8]]);

/// A number as a client writes it. Infinity counts, and NaN does not.
pub(crate) fn parse_float(text: &[u8]) -> Option<f64> {
    str::from_utf8(text).ok()?.trim_start().parse().ok().filter(|number: &f64| !number.is_nan())
}

impl<'a> Words<'a> {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Takes the next argument if it is `word`, in any case.
    pub(crate) fn take(&mut self, word: &str) -> bool {
        let is_next = self.0.first().is_some_and(|next| next.eq_ignore_ascii_case(word.as_bytes()));
        self.0 = &self.0[usize::from(is_next)..];
        is_next
    }

    /// The next argument, which belongs to `option`.
    pub(crate) fn next(&mut self, option: &str) -> Result<&'a [u8]> {
        let next = self.0.split_off_first();
        next.copied()
            .ok_or_else(|| error!("Bad arguments for {option}: Expected an argument, but none provided"))
    }

    /// The same in capitals.
    pub(crate) fn keyword(&mut self, option: &str) -> Result<String> {
        Ok(shown(self.next(option)?).to_ascii_uppercase())
    }

    pub(crate) fn number<T: FromStr>(&mut self, option: &str) -> Result<T> {
        let number = str::from_utf8(self.next(option)?).ok().filter(|text| !text.eq_ignore_ascii_case("nan"));
        let number = number.and_then(|text| text.parse().ok());
        number
            .ok_or_else(|| error!("Bad arguments for {option}: Could not convert argument to expected type"))
    }

    /// A number within these bounds.
    pub(crate) fn bounded(&mut self, option: &str, least: usize, most: usize) -> Result<usize> {
        let number = Some(self.number(option)?).filter(|number| (least..=most).contains(number));
        number.ok_or_else(|| error!("Bad arguments for {option}: Value must be between {least} and {most}"))
    }

    /// A count, and that many arguments.
    pub(crate) fn counted(&mut self, option: &str) -> Result<Words<'a>> {
        let count: usize = self.number(option)?;
        let words = self.0.split_off(..count).map(Words);
        words.ok_or_else(|| error!("Bad arguments for {option}: Expected an argument, but none provided"))
    }
}
