//! The text of scores, under the names that sorted sets use for it.

pub(super) use base::number::as_whole as as_integer;
pub use base::number::{DoubleText as ScoreText, stored_double as to_text};
