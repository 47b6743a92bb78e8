//! The values of results.

use std::cmp::Ordering;

use resp::Reply;

use crate::text::Bytes;
use crate::words::parse_float;

/// A value that was loaded or computed.
#[derive(Clone, Debug)]
pub(crate) enum Scalar {
    Null,
    Number(f64),
    Text(Bytes),
    List(Vec<Scalar>),
    /// From dialect 3 on, a reply shows all values of a JSON path as this text, but calculations use the first.
    Shown(Box<(Scalar, Bytes)>),
}

/// The values of one result, with their names.
pub(crate) type Row = Vec<(Bytes, Scalar)>;

/// About the memory of a row, in bytes.
pub(crate) fn row_bytes(row: &Row) -> usize {
    row.iter().map(|(name, value)| size_of::<Bytes>() + name.len() + value.bytes()).sum()
}

impl From<bool> for Scalar {
    fn from(is_true: bool) -> Scalar {
        Scalar::Number(u8::from(is_true).into())
    }
}

impl Scalar {
    pub(crate) fn of_text(text: impl AsRef<[u8]>) -> Scalar {
        Scalar::Text(text.as_ref().into())
    }

    /// What calculations see.
    #[inline]
    pub(crate) fn plain(&self) -> &Scalar {
        if let Scalar::Shown(shown) = self { &shown.0 } else { self }
    }

    pub(crate) fn number(&self) -> Option<f64> {
        match self {
            Scalar::Shown(shown) => shown.0.number(),
            Scalar::Number(number) => Some(*number),
            Scalar::Text(text) => parse_float(text),
            Scalar::Null | Scalar::List(_) => None,
        }
    }

    pub(crate) fn text(&self) -> Option<Bytes> {
        match self {
            Scalar::Shown(shown) => shown.0.text(),
            Scalar::Number(number) => Some(format_number(*number).as_bytes().into()),
            Scalar::Text(text) => Some(text.clone()),
            Scalar::Null | Scalar::List(_) => None,
        }
    }

    pub(crate) fn is_true(&self) -> bool {
        match self {
            Scalar::Shown(shown) => shown.0.is_true(),
            Scalar::Null => false,
            Scalar::Number(number) => *number != 0.0,
            Scalar::Text(text) => !text.is_empty(),
            Scalar::List(list) => !list.is_empty(),
        }
    }

    pub(crate) fn bytes(&self) -> usize {
        size_of::<Scalar>()
            + match self {
                Scalar::Shown(shown) => shown.0.bytes() + size_of::<Bytes>() + shown.1.len(),
                Scalar::Text(text) => text.len(),
                Scalar::List(list) => list.iter().map(Scalar::bytes).sum(),
                Scalar::Null | Scalar::Number(_) => 0,
            }
    }

    /// The order of SORTBY, in which null comes last in both directions.
    pub(crate) fn order(&self, other: &Scalar, is_descending: bool) -> Ordering {
        let is_reversed =
            is_descending && !matches!(self.plain(), Scalar::Null) && !matches!(other.plain(), Scalar::Null);
        if is_reversed { other.cmp(self) } else { self.cmp(other) }
    }

    pub(crate) fn write(&self, reply: &mut Reply) {
        match self {
            Scalar::Null => reply.null(),
            Scalar::Number(number) => reply.bulk(format_number(*number).as_bytes()),
            Scalar::Text(text) => reply.bulk(text),
            Scalar::Shown(shown) => reply.bulk(&shown.1),
            Scalar::List(list) => {
                reply.array(list.len());
                list.iter().for_each(|element| element.write(reply));
            }
        }
    }
}

/// Numbers come first, then texts, lists and null.
impl Ord for Scalar {
    #[inline]
    fn cmp(&self, other: &Scalar) -> Ordering {
        let class = |value: &Scalar| match value.plain() {
            Scalar::Number(_) => 0,
            Scalar::Text(_) => 1,
            Scalar::List(_) => 2,
            _ => 3,
        };
        match (self.plain(), other.plain()) {
            // The sum makes a zero positive.
            (Scalar::Number(one), Scalar::Number(other)) => (one + 0.0).total_cmp(&(other + 0.0)),
            (Scalar::Text(one), Scalar::Text(other)) => one.cmp(other),
            (Scalar::List(one), Scalar::List(other)) => one.cmp(other),
            _ => class(self).cmp(&class(other)),
        }
    }
}

impl PartialOrd for Scalar {
    fn partial_cmp(&self, other: &Scalar) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Scalar {
    fn eq(&self, other: &Scalar) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Scalar {}

/// As Redis writes the numbers of results: an integer in full, and any other as `%.12g` of C.
pub(crate) fn format_number(number: f64) -> String {
    if number.fract() == 0.0 && number.abs() < 9e18 {
        return (number as i64).to_string();
    }
    let scientific = format!("{number:.11e}");
    let Some((digits, exponent)) = scientific.split_once('e') else { return scientific.to_lowercase() };
    match exponent.parse::<i32>().unwrap_or(0) {
        -4..12 => scientific.parse::<f64>().unwrap_or(number).to_string(),
        exponent => format!("{}e{exponent:+03}", digits.trim_end_matches('0').trim_end_matches('.')),
    }
}
