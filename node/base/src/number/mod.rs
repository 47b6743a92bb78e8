//! Numbers as text, in the formats of Redis and Valkey.
//!
//! A double has three texts, and clients can tell them apart:
//!
//! | function | digits | used for |
//! |---|---|---|
//! | [`format_double`] | the fewest that parse to the same value | replies, the append-only file |
//! | [`stored_double`] | those of Grisu2 | scores in listpacks, and so dump files and ZSCAN of a small set |
//! | [`format_general`] | a given number, like C's `%g` | ZSCAN of a large set, `cjson.encode` |
//!
//! The first two share one layout. Redis and Valkey use Grisu2 for both. For about one double in 2,000 it gives one
//! digit more than necessary, or another last digit; both texts parse to the same value. So a reply can differ from
//! Valkey's in its last digit, while a dump file has the same bytes.

mod double;
mod general;
mod grisu;
mod integer;

pub use double::{DoubleText, as_whole, format_digits, format_double, parse_double, stored_double};
pub use general::format_general;
pub use integer::{IntegerText, append_integer, parse_integer};
