//! The fields of a schema.

use std::sync::Arc;

use json::{Budget, Path};

use crate::words::Words;
use crate::{Error, Result, shown};

/// The most elements of a vector.
const DIMENSIONS_MAX: usize = 32_768;

/// Where a value is in a document.
pub(crate) struct Source {
    /// The field of a hash, or the text of the path.
    pub(crate) identifier: Vec<u8>,
    pub(crate) path: Option<Path>,
}

pub(crate) struct Field {
    /// What queries call it.
    pub(crate) name: Vec<u8>,
    pub(crate) source: Arc<Source>,
    pub(crate) kind: Kind,
    /// The options without a value, in the order of FT.INFO.
    pub(crate) flags: Vec<&'static str>,
}

#[derive(Clone, Copy)]
pub(crate) enum Kind {
    Text { weight: f64 },
    Tag { separator: Option<u8> },
    Numeric,
    Geo,
    Vector(VectorOptions),
}

#[derive(Clone, Copy)]
pub(crate) struct VectorOptions {
    pub(crate) element: Element,
    pub(crate) dimensions: usize,
    pub(crate) metric: Metric,
    /// `None` for FLAT.
    pub(crate) graph: Option<GraphOptions>,
}

/// The options of HNSW.
#[derive(Clone, Copy)]
pub(crate) struct GraphOptions {
    /// M
    pub(crate) links: usize,
    pub(crate) ef_construction: usize,
    pub(crate) ef_runtime: usize,
    /// How far beyond a range its search follows links, as a part of the radius.
    pub(crate) epsilon: f64,
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Metric {
    L2,
    InnerProduct,
    Cosine,
}

impl Metric {
    pub(crate) const ALL: [(&str, Metric); 3] =
        [("L2", Metric::L2), ("IP", Metric::InnerProduct), ("COSINE", Metric::Cosine)];
}

/// The type of the elements of a vector.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Element {
    Float32,
    Float64,
    Float16,
    BFloat16,
    Int8,
    UInt8,
}

impl Element {
    pub(crate) const ALL: [(&str, Element); 6] = [
        ("FLOAT32", Element::Float32),
        ("FLOAT64", Element::Float64),
        ("FLOAT16", Element::Float16),
        ("BFLOAT16", Element::BFloat16),
        ("INT8", Element::Int8),
        ("UINT8", Element::UInt8),
    ];

    pub(crate) fn bytes(self) -> usize {
        match self {
            Element::Float64 => 8,
            Element::Float32 => 4,
            Element::Float16 | Element::BFloat16 => 2,
            Element::Int8 | Element::UInt8 => 1,
        }
    }

    /// The elements of a binary vector.
    pub(crate) fn decode(self, bytes: &[u8]) -> Vec<f64> {
        fn each<const N: usize>(bytes: &[u8], decode: impl Fn([u8; N]) -> f64) -> Vec<f64> {
            bytes.as_chunks().0.iter().map(|element| decode(*element)).collect()
        }
        match self {
            Element::Float32 => each(bytes, |element| f32::from_le_bytes(element).into()),
            Element::Float64 => each(bytes, f64::from_le_bytes),
            Element::Float16 => each(bytes, |element| half::f16::from_le_bytes(element).to_f64()),
            Element::BFloat16 => each(bytes, |element| half::bf16::from_le_bytes(element).to_f64()),
            Element::Int8 => each(bytes, |element| i8::from_le_bytes(element).into()),
            Element::UInt8 => each(bytes, |[element]| element.into()),
        }
    }

    /// The reverse of [`Element::decode`].
    pub(crate) fn encode(self, vector: &[f64]) -> Vec<u8> {
        fn each<const N: usize>(vector: &[f64], encode: impl Fn(f64) -> [u8; N]) -> Vec<u8> {
            Vec::from_iter(vector.iter().map(|element| encode(*element))).into_flattened()
        }
        match self {
            Element::Float32 => each(vector, |element| (element as f32).to_le_bytes()),
            Element::Float64 => each(vector, f64::to_le_bytes),
            Element::Float16 => each(vector, |element| half::f16::from_f64(element).to_le_bytes()),
            Element::BFloat16 => each(vector, |element| half::bf16::from_f64(element).to_le_bytes()),
            Element::Int8 => each(vector, |element| (element as i8).to_le_bytes()),
            Element::UInt8 => each(vector, |element| [element as u8]),
        }
    }

    /// A number of a JSON document, as an element of this type has it.
    pub(crate) fn round(self, number: f64) -> f64 {
        match self {
            Element::Float32 => (number as f32).into(),
            Element::Float64 => number,
            Element::Float16 => half::f16::from_f64(number).to_f64(),
            Element::BFloat16 => half::bf16::from_f64(number).to_f64(),
            Element::Int8 => (number as i8).into(),
            Element::UInt8 => (number as u8).into(),
        }
    }
}

impl Source {
    pub(crate) fn new(identifier: &[u8], is_json: bool, budget: &Budget) -> Result<Arc<Source>> {
        Ok(Arc::new(Source {
            identifier: identifier.to_vec(),
            path: is_json.then(|| Path::parse_indexed(identifier, budget)).transpose()?,
        }))
    }
}

/// The options without a value, with the types of fields that may have them. Any query can do without a suffix trie, and
/// any field can be sorted by.
const FLAGS: [(&str, &str); 8] = [
    ("CASESENSITIVE", "TAG"),
    ("SORTABLE", "TEXT TAG NUMERIC GEO"),
    ("UNF", "TEXT TAG NUMERIC GEO"),
    ("NOSTEM", "TEXT"),
    ("NOINDEX", "TEXT TAG NUMERIC GEO"),
    ("WITHSUFFIXTRIE", "TEXT TAG"),
    ("INDEXEMPTY", "TEXT TAG"),
    ("INDEXMISSING", "TEXT TAG NUMERIC GEO VECTOR"),
];

impl Field {
    pub(super) fn parse(words: &mut Words<'_>, is_json: bool, budget: &Budget) -> Result<Field> {
        let identifier = words.next("SCHEMA")?;
        let name = if words.take("AS") { words.next("AS")? } else { identifier };
        let type_name =
            words.keyword("").map_err(|_| error!("Field `{}` does not have a type", shown(name)))?;
        let mut kind = match &type_name[..] {
            "TEXT" => Kind::Text { weight: 1.0 },
            "TAG" => Kind::Tag { separator: (!is_json).then_some(b',') },
            "NUMERIC" => Kind::Numeric,
            "GEO" => Kind::Geo,
            "VECTOR" => Kind::Vector(VectorOptions::parse(words)?),
            "GEOSHAPE" => return Err(Error::unsupported("GEOSHAPE")),
            _ => return Err(error!("Invalid field type for field `{}`", shown(name))),
        };
        let mut is_given = [false; FLAGS.len()];
        loop {
            match &mut kind {
                Kind::Text { weight } if words.take("WEIGHT") => {
                    let number = Some(words.number("WEIGHT")?).filter(|number| (0.0..=1e9).contains(number));
                    *weight =
                        number.ok_or_else(|| error!("Bad arguments for WEIGHT: Value is out of range"))?;
                }
                Kind::Text { .. } if words.take("PHONETIC") => return Err(Error::unsupported("PHONETIC")),
                Kind::Tag { separator } if words.take("SEPARATOR") => match words.next("SEPARATOR")? {
                    [byte] => *separator = Some(*byte),
                    other => {
                        return Err(error!(
                            "Tag separator must be a single character. Got `{}`",
                            shown(other)
                        ));
                    }
                },
                _ => match FLAGS
                    .iter()
                    .position(|(flag, types)| types.contains(&type_name) && words.take(flag))
                {
                    Some(at) => is_given[at] = true,
                    None => break,
                },
            }
        }
        let flags = FLAGS
            .iter()
            .zip(is_given)
            .filter_map(|((flag, _), is_given)| is_given.then_some(*flag))
            .collect();
        Ok(Field { name: name.to_vec(), source: Source::new(identifier, is_json, budget)?, kind, flags })
    }

    pub(crate) fn has(&self, flag: &str) -> bool {
        self.flags.contains(&flag)
    }

    /// Whether it is sorted and grouped by its value in small letters.
    pub(crate) fn is_normalized(&self) -> bool {
        self.has("SORTABLE") && !self.has("UNF") && !self.has("CASESENSITIVE") && self.source.path.is_none()
    }
}

fn choice<T: Copy>(words: &mut Words<'_>, option: &str, all: &[(&str, T)]) -> Result<Option<T>> {
    let name = words.keyword(option)?;
    let found = all.iter().find(|(own, _)| *own == name).map(|(_, value)| Some(*value));
    found.ok_or_else(|| error!("Bad arguments for vector similarity index {option}: Unknown argument"))
}

impl VectorOptions {
    fn parse(words: &mut Words<'_>) -> Result<VectorOptions> {
        let mut graph = match &words.keyword("vector similarity algorithm")?[..] {
            "FLAT" => None,
            "HNSW" => Some(GraphOptions { links: 16, ef_construction: 200, ef_runtime: 10, epsilon: 0.01 }),
            other => return Err(Error::unsupported(format_args!("the vector similarity algorithm {other}"))),
        };
        let words = &mut words.counted("vector similarity number of parameters")?;
        let (mut element, mut dimensions, mut metric) = (None, None, None);
        while !words.is_empty() {
            match (&words.keyword("")?[..], &mut graph) {
                ("TYPE", _) => element = choice(words, "TYPE", &Element::ALL)?,
                ("DIM", _) => dimensions = Some(words.bounded("DIM", 1, DIMENSIONS_MAX)?),
                ("DISTANCE_METRIC", _) => metric = choice(words, "DISTANCE_METRIC", &Metric::ALL)?,
                ("M", Some(graph)) => graph.links = words.bounded("M", 2, 512)?,
                ("EF_CONSTRUCTION", Some(graph)) => {
                    graph.ef_construction = words.bounded("EF_CONSTRUCTION", 1, 4096)?
                }
                ("EF_RUNTIME", Some(graph)) => graph.ef_runtime = words.bounded("EF_RUNTIME", 1, 1 << 20)?,
                ("EPSILON", Some(graph)) => graph.epsilon = words.number::<f64>("EPSILON")?.max(0.0),
                // Memory grows as needed.
                (option @ ("INITIAL_CAP" | "BLOCK_SIZE"), _) => _ = words.number::<f64>(option)?,
                (option, _) => {
                    return Err(error!(
                        "Bad arguments for vector similarity index: Unknown argument `{option}`"
                    ));
                }
            }
        }
        let missing = |name| {
            error!("Missing mandatory parameter: cannot create the index without specifying {name} argument")
        };
        Ok(VectorOptions {
            element: element.ok_or_else(|| missing("TYPE"))?,
            dimensions: dimensions.ok_or_else(|| missing("DIM"))?,
            metric: metric.ok_or_else(|| missing("DISTANCE_METRIC"))?,
            graph,
        })
    }

    /// The elements of a binary vector; `None` if it has another length.
    pub(crate) fn decode(&self, bytes: &[u8]) -> Option<Vec<f64>> {
        (bytes.len() == self.bytes()).then(|| self.element.decode(bytes))
    }

    /// The length of a binary vector.
    pub(crate) fn bytes(&self) -> usize {
        self.dimensions * self.element.bytes()
    }
}
