//! Lists the tags of a field, for FT.TAGVALS.

use super::{Cursor, DocId, Index, TermId};
use crate::schema::Kind;
use crate::{KeyFilter, Result};

/// How many tags or documents a step looks at.
const STEP: usize = 128;

/// How far [`Index::next_tags`] is.
#[derive(Default)]
pub struct TagCursor {
    term: TermId,
    /// The user may read none of its documents before this one.
    doc: DocId,
}

impl Index {
    /// Adds some tags of a field, of the documents that `may_read` allows. Returns true at the end. A tag that goes and
    /// comes back meanwhile may be added twice.
    ///
    /// # Errors
    /// It is no field of tags.
    pub fn next_tags(
        &self,
        field: &[u8],
        cursor: &mut TagCursor,
        may_read: Option<KeyFilter<'_>>,
        found: &mut Vec<Vec<u8>>,
    ) -> Result<bool> {
        let (at, field) = self.definition.field(field).ok_or_else(|| error!("No such field"))?;
        let (Kind::Tag { .. }, Some(terms)) = (field.kind, self.terms(at)) else {
            return Err(error!("Not a tag field"));
        };
        for _ in 0..STEP {
            if let Some(term) = terms.get(cursor.term)
                && let Some((doc, _)) = term.seek(&mut Cursor::default(), cursor.doc)
            {
                if may_read.is_some_and(|may_read| !may_read(self.doc(doc).key())) {
                    cursor.doc = doc + 1;
                    continue;
                }
                found.push(term.text().to_vec());
            }
            *cursor = TagCursor { term: cursor.term + 1, doc: 0 };
        }
        Ok(terms.last_id().is_none_or(|last| last < cursor.term))
    }
}
