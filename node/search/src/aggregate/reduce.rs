//! The functions of REDUCE.

use std::collections::BTreeSet;

use super::{property, value_of};
use crate::scalar::{Row, Scalar};
use crate::text::Bytes;
use crate::words::Words;
use crate::{Error, Result, shown};

enum Function {
    Count,
    CountDistinct,
    Sum,
    Min,
    Max,
    Average,
    Deviation,
    Quantile(f64),
    List,
    /// With the name to order by, and whether that descends.
    First(Option<(Bytes, bool)>),
}

pub(crate) struct Reducer {
    function: Function,
    input: Option<Bytes>,
    /// That of its result.
    pub(super) name: Bytes,
}

/// What a reducer knows of one group.
#[derive(Default)]
pub(super) struct Accumulator {
    count: u64,
    /// The sum, or the extreme so far.
    number: f64,
    numbers: Vec<f64>,
    distinct: BTreeSet<Scalar>,
    /// What it is ordered by, and the value.
    first: Option<Box<(Scalar, Scalar)>>,
}

impl Accumulator {
    /// Frees a value with each step.
    pub(super) fn into_remains(self) -> impl Iterator<Item = ()> {
        self.distinct.into_iter().map(drop)
    }
}

impl Reducer {
    /// After the word REDUCE.
    pub(super) fn parse(words: &mut Words<'_>) -> Result<Reducer> {
        let (function, mut arguments) = (words.keyword("REDUCE")?, words.counted("REDUCE")?);
        let listed = Vec::from_iter(arguments.0.iter().map(|word| shown(&property(word)))).join(",");
        let generated = format!("__generated_alias{function}{listed}").to_lowercase();
        let name = if words.take("AS") { words.next("AS")? } else { generated.as_bytes() }.into();
        let input = if function == "COUNT" { None } else { Some(property(arguments.next(&function)?)) };
        let function = match &function[..] {
            "COUNT" => Function::Count,
            "COUNT_DISTINCT" | "COUNT_DISTINCTISH" => Function::CountDistinct,
            "SUM" => Function::Sum,
            "MIN" => Function::Min,
            "MAX" => Function::Max,
            "AVG" => Function::Average,
            "STDDEV" => Function::Deviation,
            "TOLIST" => Function::List,
            "QUANTILE" => {
                let share = Some(arguments.number("QUANTILE")?).filter(|share| (0.0..=1.0).contains(share));
                Function::Quantile(share.ok_or_else(|| error!("Percentage must be between 0.0 and 1.0"))?)
            }
            "FIRST_VALUE" if arguments.take("BY") => Function::First(Some((
                property(arguments.next("BY")?),
                !arguments.take("ASC") && arguments.take("DESC"),
            ))),
            "FIRST_VALUE" => Function::First(None),
            other => return Err(Error::unsupported(format_args!("the reducer {other}"))),
        };
        match arguments.0 {
            [] => Ok(Reducer { function, input, name }),
            [more, ..] => Err(error!("Unknown argument `{}` for REDUCE", shown(more))),
        }
    }

    /// The names that it reads.
    pub(super) fn properties(&self) -> impl Iterator<Item = &Bytes> {
        let order = if let Function::First(Some((name, _))) = &self.function { Some(name) } else { None };
        self.input.iter().chain(order)
    }

    /// Returns how many bytes of memory that has taken.
    pub(super) fn add(&self, state: &mut Accumulator, row: &Row) -> usize {
        let value = self.input.as_ref().map_or(&Scalar::Null, |name| value_of(row, name));
        match (&self.function, value.number()) {
            (Function::Count, _) => {}
            (Function::CountDistinct | Function::List, _) => {
                let values =
                    if let Scalar::List(list) = value { &list[..] } else { std::slice::from_ref(value) };
                let new = values
                    .iter()
                    .filter(|value| **value != Scalar::Null && state.distinct.insert((*value).clone()));
                return new.map(Scalar::bytes).sum();
            }
            (Function::First(order), _) => {
                let (rank, descends) = order
                    .as_ref()
                    .map_or((&Scalar::Null, false), |(name, descends)| (value_of(row, name), *descends));
                if state.first.as_ref().is_none_or(|first| rank.order(&first.0, descends).is_lt()) {
                    let old = state.first.replace(Box::new((rank.clone(), value.clone())));
                    return (rank.bytes() + value.bytes())
                        .saturating_sub(old.map_or(0, |old| old.0.bytes() + old.1.bytes()));
                }
            }
            (_, None) => return 0,
            (Function::Deviation | Function::Quantile(_), Some(number)) => {
                state.numbers.push(number);
                return size_of::<f64>();
            }
            (Function::Min, Some(number)) if state.count > 0 => state.number = state.number.min(number),
            (Function::Max, Some(number)) if state.count > 0 => state.number = state.number.max(number),
            (_, Some(number)) => state.number += number,
        }
        state.count += 1;
        0
    }

    /// Counts and frees some values of COUNT_DISTINCT. Returns whether that must be repeated before [`Reducer::finish`].
    pub(super) fn shed(&self, state: &mut Accumulator) -> bool {
        matches!(self.function, Function::CountDistinct)
            && (0..256).all(|_| state.distinct.pop_first().map(|_| state.count += 1).is_some())
    }

    pub(super) fn finish(&self, mut state: Accumulator) -> Scalar {
        let (len, numbers) = (state.numbers.len() as f64, &mut state.numbers);
        Scalar::Number(match self.function {
            Function::Count | Function::CountDistinct => state.count as f64,
            Function::Sum | Function::Min | Function::Max => state.number,
            Function::Average => state.number / state.count.max(1) as f64,
            Function::Deviation => {
                let mean = numbers.iter().sum::<f64>() / len;
                (numbers.iter().map(|number| (number - mean).powi(2)).sum::<f64>() / (len - 1.0).max(1.0))
                    .sqrt()
            }
            Function::Quantile(_) if numbers.is_empty() => 0.0,
            Function::Quantile(share) => {
                let at = ((share * len).ceil() as usize).saturating_sub(1);
                *numbers.select_nth_unstable_by(at, f64::total_cmp).1
            }
            Function::List => return Scalar::List(state.distinct.into_iter().collect()),
            Function::First(_) => return state.first.map_or(Scalar::Null, |first| first.1),
        })
    }
}
