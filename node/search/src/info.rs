//! FT.INFO. node-redis 4 reads the fields up to `stopwords_list` by position, so their order must not change. A size
//! that is not measured is NaN, and a count of something that does not exist is 0.

use resp::{Proto, Reply};

use crate::index::{Doc, Failures, Terms};
use crate::parts::{View, wire_struct};
use crate::schema::{Definition, Element, Field, Kind, Metric};
use crate::text::Language;

/// The state of an index, on one core or on all.
#[derive(Clone, Default)]
pub struct Summary {
    documents: u64,
    max_doc_id: u64,
    terms: u64,
    words: u64,
    keys: usize,
    unread_keys: usize,
    unlinked_vectors: u64,
    is_busy: bool,
    failures: Failures,
}

/// A value in the reply.
enum Item<'a> {
    Text(&'a [u8]),
    Count(u64),
    Number(f64),
    List(Vec<Item<'a>>),
    /// A map, and words without a value that follow it.
    Map(Vec<(&'static str, Item<'a>)>, Option<&'a [&'static str]>),
}

fn text(text: &str) -> Item<'_> {
    Item::Text(text.as_bytes())
}

impl Item<'_> {
    fn write(&self, reply: &mut Reply) {
        match self {
            Item::Text(text) => reply.bulk(text),
            Item::Count(count) => reply.integer(*count as i64),
            Item::Number(number) => reply.double(*number),
            Item::List(items) => {
                reply.array(items.len());
                items.iter().for_each(|item| item.write(reply));
            }
            Item::Map(pairs, flags) => {
                let is_resp3 = reply.proto == Proto::Resp3;
                match is_resp3 {
                    true => reply.map(pairs.len() + usize::from(flags.is_some())),
                    false => reply.array(2 * pairs.len() + flags.map_or(0, <[_]>::len)),
                }
                for (name, item) in pairs {
                    reply.simple(name);
                    item.write(reply);
                }
                if let Some(flags) = flags.filter(|_| is_resp3) {
                    reply.simple("flags");
                    reply.array(flags.len());
                }
                flags.iter().copied().flatten().for_each(|flag| reply.simple(flag));
            }
        }
    }
}

fn unmeasured(name: &'static str) -> (&'static str, Item<'static>) {
    (name, Item::Number(f64::NAN))
}

fn counts<const N: usize>(names: [&'static str; N], counts: [usize; N]) -> Item<'static> {
    Item::Map(names.into_iter().zip(counts.map(|count| Item::Count(count as u64))).collect(), None)
}

fn name_of<T: PartialEq>(all: &[(&'static str, T)], wanted: T) -> Item<'static> {
    text(all.iter().find(|(_, value)| *value == wanted).map_or("", |(name, _)| name))
}

fn attribute(field: &Field) -> Item<'_> {
    let mut pairs =
        vec![("identifier", Item::Text(&field.source.identifier)), ("attribute", Item::Text(&field.name))];
    match &field.kind {
        Kind::Text { weight } => pairs.extend([("type", text("TEXT")), ("WEIGHT", Item::Number(*weight))]),
        Kind::Tag { separator } => {
            pairs.extend([("type", text("TAG")), ("SEPARATOR", Item::Text(separator.as_slice()))])
        }
        Kind::Numeric => pairs.push(("type", text("NUMERIC"))),
        Kind::Geo => pairs.push(("type", text("GEO"))),
        Kind::Vector(options) => {
            pairs.extend([
                ("type", text("VECTOR")),
                ("algorithm", text(options.graph.map_or("FLAT", |_| "HNSW"))),
                ("data_type", name_of(&Element::ALL, options.element)),
                ("dim", Item::Count(options.dimensions as u64)),
                ("distance_metric", name_of(&Metric::ALL, options.metric)),
            ]);
            if let Some(graph) = options.graph {
                let counts = [("M", graph.links), ("ef_construction", graph.ef_construction)];
                pairs.extend(counts.map(|(name, count)| (name, Item::Count(count as u64))));
            }
        }
    }
    Item::Map(pairs, Some(&field.flags))
}

wire_struct!(Summary: documents, max_doc_id, terms, words, keys, unread_keys, unlinked_vectors, is_busy, failures);
wire_struct!(Failures: count, last);

impl Summary {
    /// That of one core. With a filter, its documents are left to [`Summary::count`].
    pub(crate) fn of(View { indexes, index, keys, filter, is_restricted, .. }: View<'_>) -> Summary {
        let name = index.definition().name();
        let whole = Summary {
            documents: index.all.len() - index.gone.len(),
            max_doc_id: index.all.max().map_or(0, |id| u64::from(id) + 1),
            terms: (0..index.columns.len()).filter_map(|at| index.terms(at)).map(Terms::count).sum(),
            words: index.total_length,
            keys: keys.len(),
            unread_keys: indexes.unread_keys(name, keys).min(keys.len()),
            unlinked_vectors: index.unlinked_vectors(),
            is_busy: !indexes.is_complete(name) || index.unlinked_vectors() > 0,
            failures: index.failures.clone(),
        };
        let Some(counts) = filter else { return whole };
        let empty = Summary { documents: 0, max_doc_id: 0, words: 0, ..whole };
        if !is_restricted {
            return empty;
        }
        let last = empty.failures.last.filter(|(_, key, _)| counts(key));
        Summary {
            terms: 0,
            unlinked_vectors: 0,
            failures: Failures { count: last.is_some().into(), last },
            ..empty
        }
    }

    pub(crate) fn count(&mut self, doc: &Doc) {
        self.documents += 1;
        self.max_doc_id += 1;
        self.words += u64::from(doc.length);
    }

    /// Adds that of another core.
    pub fn add(&mut self, other: Summary) {
        self.documents += other.documents;
        self.max_doc_id += other.max_doc_id;
        self.terms += other.terms;
        self.words += other.words;
        self.keys += other.keys;
        self.unread_keys += other.unread_keys;
        self.unlinked_vectors += other.unlinked_vectors;
        self.is_busy |= other.is_busy;
        self.failures.count += other.failures.count;
        self.failures.last = self.failures.last.take().max(other.failures.last);
    }

    /// Writes the reply.
    pub fn write(&self, definition: &Definition, cursors: [usize; 4], reply: &mut Reply) {
        let mut rule = vec![
            ("key_type", text(if definition.is_json { "JSON" } else { "HASH" })),
            ("prefixes", Item::List(definition.prefixes.iter().map(|prefix| Item::Text(prefix)).collect())),
        ];
        rule.extend(definition.filter.as_ref().map(|filter| ("filter", Item::Text(&filter.text))));
        rule.extend(
            (definition.language != Language::ENGLISH)
                .then(|| ("default_language", text(definition.language.0))),
        );
        rule.push(("default_score", Item::Number(definition.score)));
        let (key, cause) =
            self.failures.last.as_ref().map_or((&b"N/A"[..], "N/A"), |(_, key, cause)| (key, cause));
        let errors = vec![
            ("indexing failures", Item::Count(self.failures.count)),
            ("last indexing error", text(cause)),
            ("last indexing error key", Item::Text(key)),
        ];
        let mut pairs = vec![
            ("index_name", Item::Text(definition.name())),
            ("index_options", Item::List(Vec::new())),
            ("index_definition", Item::Map(rule, None)),
            ("attributes", Item::List(definition.fields.iter().map(attribute).collect())),
            ("num_docs", Item::Count(self.documents)),
            ("max_doc_id", Item::Count(self.max_doc_id)),
            ("num_terms", Item::Count(self.terms)),
            ("num_records", Item::Count(self.words)),
            unmeasured("inverted_sz_mb"),
            unmeasured("vector_index_sz_mb"),
            ("total_inverted_index_blocks", Item::Count(0)),
            unmeasured("offset_vectors_sz_mb"),
            unmeasured("doc_table_size_mb"),
            unmeasured("sortable_values_size_mb"),
            unmeasured("key_table_size_mb"),
            ("records_per_doc_avg", Item::Number(self.words as f64 / self.documents.max(1) as f64)),
            unmeasured("bytes_per_record_avg"),
            unmeasured("offsets_per_term_avg"),
            unmeasured("offset_bits_per_record_avg"),
            ("hash_indexing_failures", Item::Count(self.failures.count)),
            ("indexing", Item::Count(self.is_busy.into())),
            ("percent_indexed", Item::Number(1.0 - self.unread_keys as f64 / self.keys.max(1) as f64)),
            ("gc_stats", counts(["bytes_collected", "total_ms_run", "total_cycles"], [0; 3])),
            (
                "cursor_stats",
                counts(["global_idle", "global_total", "index_capacity", "index_total"], cursors),
            ),
        ];
        if definition.has_own_stop_words {
            pairs.push((
                "stopwords_list",
                Item::List(definition.stop_words.iter().map(|word| Item::Text(word)).collect()),
            ));
        }
        pairs.push(("vectors_awaiting_graph", Item::Count(self.unlinked_vectors)));
        pairs.push(("Index Errors", Item::Map(errors, None)));
        Item::Map(pairs, None).write(reply);
    }
}
