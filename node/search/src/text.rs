//! Splits text into words, and finds their stems.

use rust_stemmers::{Algorithm, Stemmer};
use smallvec::SmallVec;

use crate::{Error, Result};

/// A short text that needs no allocation.
pub(crate) type Bytes = SmallVec<u8, 24>;

/// A shorter word of a document stands only for itself, as in Redis.
pub(crate) const STEMMED_MIN: usize = 4;

/// The words that Redis does not index by default.
pub(crate) const STOP_WORDS: &str = "a an and are as at be but by for if in into is it no not of on or such that the their \
    then there these they this to was will with";

/// A language with a stemmer, by its name.
#[derive(Clone, Copy, PartialEq)]
pub(crate) struct Language(pub(crate) &'static str, Algorithm);

impl Language {
    pub(crate) const ENGLISH: Language = Language("english", Algorithm::English);

    const ALL: [Language; 18] = [
        Language("arabic", Algorithm::Arabic),
        Language("danish", Algorithm::Danish),
        Language("dutch", Algorithm::Dutch),
        Language::ENGLISH,
        Language("finnish", Algorithm::Finnish),
        Language("french", Algorithm::French),
        Language("german", Algorithm::German),
        Language("greek", Algorithm::Greek),
        Language("hungarian", Algorithm::Hungarian),
        Language("italian", Algorithm::Italian),
        Language("norwegian", Algorithm::Norwegian),
        Language("portuguese", Algorithm::Portuguese),
        Language("romanian", Algorithm::Romanian),
        Language("russian", Algorithm::Russian),
        Language("spanish", Algorithm::Spanish),
        Language("swedish", Algorithm::Swedish),
        Language("tamil", Algorithm::Tamil),
        Language("turkish", Algorithm::Turkish),
    ];

    pub(crate) fn named(name: &str) -> Result<Language> {
        let found = Language::ALL.into_iter().find(|language| language.0.eq_ignore_ascii_case(name));
        found.ok_or_else(|| Error::unsupported(format_args!("the language {name}")))
    }

    /// The stem of a word in small letters.
    pub(crate) fn stem(self, word: &[u8]) -> Bytes {
        /// No language has longer words, and a stemmer may take more than linear time.
        const WORD_MAX: usize = 256;
        match str::from_utf8(word) {
            Ok(word) if word.len() <= WORD_MAX => Stemmer::create(self.1).stem(word).as_bytes().into(),
            _ => word.into(),
        }
    }
}

/// Whether a byte belongs to a word without a backslash before it.
pub(crate) fn is_in_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_' || !byte.is_ascii()
}

/// A text in small letters.
pub(crate) fn fold(text: &[u8]) -> Bytes {
    match str::from_utf8(text) {
        Ok(text) if !text.is_ascii() => {
            text.chars().flat_map(char::to_lowercase).collect::<String>().into_bytes().into()
        }
        _ => text.iter().map(u8::to_ascii_lowercase).collect(),
    }
}

/// Takes the word with which `text` begins, without its backslashes. It is empty if there is none.
pub(crate) fn take_word(text: &mut &[u8]) -> Bytes {
    let mut word = Bytes::new();
    loop {
        *text = match *text {
            [b'\\', escaped, rest @ ..] => {
                word.push(*escaped);
                rest
            }
            [byte, rest @ ..] if is_in_word(*byte) => {
                word.push(*byte);
                rest
            }
            _ => return word,
        };
    }
}

/// The words of a text, in small letters.
pub(crate) fn words(mut text: &[u8]) -> impl Iterator<Item = Bytes> {
    std::iter::from_fn(move || {
        while !text.is_empty() {
            match take_word(&mut text) {
                word if word.is_empty() => text = &text[1..],
                word => return Some(fold(&word)),
            }
        }
        None
    })
}
