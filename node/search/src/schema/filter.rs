//! The option FILTER of FT.CREATE: an expression that says which of the keys with a prefix are documents.

use std::collections::BTreeSet;
use std::sync::Arc;

use json::Budget;

use super::{Definition, FIELDS_MAX, Source};
use crate::Result;
use crate::aggregate::Expression;
use crate::document::{Document, Form};
use crate::scalar::{Row, Scalar, row_bytes};
use crate::text::Bytes;

pub(crate) struct Filter {
    pub(crate) text: Vec<u8>,
    expression: Expression,
    /// Where the values are that it reads, except for the key.
    sources: Vec<(Bytes, Arc<Source>)>,
    form: Form,
}

impl Filter {
    /// A name is that of a field of the schema, or else of a hash.
    pub(super) fn parse(text: &[u8], definition: &Definition, budget: &Budget) -> Result<Filter> {
        let (expression, mut sources) = (Expression::parse_condition(text, budget)?, Vec::new());
        let names = BTreeSet::from_iter(&expression.properties);
        if names.len() > FIELDS_MAX {
            return Err(error!("ERR a FILTER can read at most {FIELDS_MAX} fields"));
        }
        for name in names {
            match definition.field(name) {
                Some((_, field)) => sources.push((name.clone(), field.source.clone())),
                None if definition.is_json => {}
                None => sources.push((name.clone(), Source::new(name, false, budget)?)),
            }
        }
        let form = if definition.is_json { Form::Number } else { Form::Stored };
        Ok(Filter { text: text.to_vec(), expression, sources, form })
    }

    /// # Errors
    /// It exceeds its budget. Any other failure of the expression only leaves the document out, as in Redis.
    pub(crate) fn admits(&self, key: &[u8], document: &Document<'_>) -> Result<bool> {
        let mut row: Row = vec![(b"__key"[..].into(), Scalar::of_text(key))];
        for (name, source) in &self.sources {
            row.extend(document.load(source, self.form)?.map(|value| (name.clone(), value)));
        }
        let budget = Budget::for_each();
        budget.grant(row_bytes(&row));
        let is_true = self.expression.evaluate(&row, &budget).is_ok_and(|value| value.is_true());
        Ok(budget.check().map(|()| is_true)?)
    }
}
