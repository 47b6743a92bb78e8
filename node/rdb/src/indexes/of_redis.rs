//! Turns the definitions that the search module of Redis saves into the commands that make them.
//!
//! An option that this server lacks is kept in its command, so that the parser of FT.CREATE alone decides what is supported.

use std::ops::RangeInclusive;

use crate::modules::part;
use crate::reader::Reader;

/// The name of the module's data.
pub(crate) const MODULE: &[u8; 9] = b"ft_index0";

/// The versions of the format, from that of RediSearch 2.0.
const VERSIONS: RangeInclusive<u16> = 17..=27;

/// The first version that has each of these.
mod since {
    pub const PATHS: u16 = 18;
    pub const VECTOR_BYTES: u16 = 20;
    pub const SEVERAL_VECTORS: u16 = 21;
    pub const COORDINATES: u16 = 23;
    pub const INDEX_ALL: u16 = 24;
    pub const NO_CAPACITY: u16 = 25;
    pub const RERANK: u16 = 27;
}

/// Flags of an index.
const HAS_STOP_WORDS: u64 = 0x8;
const HAS_SYNONYMS: u64 = 0x100;
const IS_TEMPORARY: u64 = 0x200;

/// The options of fields, in an order that Redis accepts too.
const OPTIONS: [(u64, &str); 8] = [
    (0x2, "NOSTEM"),
    (0x8, "PHONETIC"),
    (0x40, "WITHSUFFIXTRIE"),
    (0x100, "INDEXEMPTY"),
    (0x200, "INDEXMISSING"),
    (0x1, "SORTABLE"),
    (0x21, "UNF"),
    (0x4, "NOINDEX"),
];

/// These are saved as their place in the list.
const ELEMENTS: &str = "FLOAT32 FLOAT64 BFLOAT16 FLOAT16 INT8 UINT8";
const METRICS: &str = "L2 IP COSINE";
const ALGORITHMS: &str = "FLAT HNSW TIERED SVS-VAMANA";
const LANGUAGES: &str = "english arabic basque catalan chinese danish dutch finnish french german greek hindi hungarian \
    italian indonesian irish lithuanian nepali norwegian portuguese romanian russian spanish swedish tamil turkish armenian \
    serbian yiddish";

type Command = Vec<Vec<u8>>;

/// What the data defines.
#[derive(Debug, Default)]
pub struct Found {
    /// FT.CREATE and FT.ALIASADD.
    pub commands: Vec<Command>,
    /// A sentence about each thing that they leave out.
    pub skipped: Vec<String>,
}

/// Reads the auxiliary data of a file.
pub(crate) fn read_all(version: u16, bytes: &[u8]) -> Found {
    let mut data = Data::new(version, bytes);
    let count = if bytes.len() > 1 { data.number().unwrap_or(1) } else { 0 };
    data.indexes(count)
}

/// Reads the one index of FT._RESTOREIFNX.
pub fn read_one(version: u16, bytes: &[u8]) -> Found {
    Data::new(version, bytes).indexes(1)
}

struct Data<'a> {
    reader: Reader<'a>,
    version: u16,
    found: Found,
}

fn words(text: &str) -> Command {
    text.split(' ').map(Vec::from).collect()
}

impl<'a> Data<'a> {
    fn new(version: u16, bytes: &'a [u8]) -> Data<'a> {
        Data { reader: Reader::new(bytes), version, found: Found::default() }
    }

    fn part(&mut self, kinds: &[u64]) -> Option<&mut Reader<'a>> {
        kinds.contains(&self.reader.length().ok()?).then_some(&mut self.reader)
    }

    fn number(&mut self) -> Option<u64> {
        self.part(&[part::UNSIGNED, part::SIGNED])?.length().ok()
    }

    /// A number that the data has only if it `is_there`.
    fn number_if(&mut self, is_there: bool) -> Option<u64> {
        if is_there { self.number() } else { Some(0) }
    }

    fn double(&mut self) -> Option<f64> {
        self.part(&[part::DOUBLE])?.double().ok()
    }

    /// Most end with a zero byte.
    fn text(&mut self) -> Option<Vec<u8>> {
        let mut text = self.part(&[part::STRING])?.text().ok()?.into_vec();
        text.pop_if(|last| *last == 0);
        Some(text)
    }

    /// A count, and so many texts. An optional text has this form too.
    fn texts(&mut self) -> Option<Command> {
        (0..self.number()?).map(|_| self.text()).collect()
    }

    fn choice(&mut self, names: &'static str) -> Option<&'static str> {
        Some(names.split(' ').nth(self.number()? as usize).unwrap_or("unknown"))
    }

    fn indexes(mut self, count: u64) -> Found {
        for left in (0..count).rev() {
            let name = self.text().unwrap_or_default();
            if !VERSIONS.contains(&self.version) || self.index(&name).is_none() {
                self.found.skipped.push(format!(
                    "Skipping the search index {} and {left} more: their format (version {}) cannot be read. The keys are \
                     not affected.",
                    name.escape_ascii(),
                    self.version
                ));
                break;
            }
        }
        self.found
    }

    /// The flags that only save memory, such as NOOFFSETS, are left out.
    fn index(&mut self, name: &[u8]) -> Option<()> {
        let (start, flags) = (self.reader.position(), self.number()?);
        let fields = (0..self.number()?).map(|_| self.field()).collect::<Option<Vec<_>>>()?;
        let counted = |option, texts: Command| [words(&format!("{option} {}", texts.len())), texts].concat();
        let mut command = vec!["FT.CREATE".into(), name.into(), "ON".into(), self.text()?];
        command.extend(counted("PREFIX", self.texts()?));
        // Early versions save these defaults.
        for (option, default) in [
            ("FILTER", ""),
            ("LANGUAGE_FIELD", "__language"),
            ("SCORE_FIELD", "__score"),
            ("PAYLOAD_FIELD", "__payload"),
        ] {
            if let Some(value) = self.texts()?.pop().filter(|value| value != default.as_bytes()) {
                command.extend([option.into(), value]);
            }
        }
        command.extend(words(&format!("SCORE {} LANGUAGE {}", self.double()?, self.choice(LANGUAGES)?)));
        self.number_if(self.version >= since::INDEX_ALL)?;
        if flags & HAS_STOP_WORDS != 0 {
            command.extend(counted("STOPWORDS", self.texts()?));
        }
        if flags & HAS_SYNONYMS != 0 {
            (0..self.number()?).try_for_each(|_| self.text().and(self.texts()).map(drop))?;
            let name = name.escape_ascii();
            self.found
                .skipped
                .push(format!("Skipping the synonyms of the search index {name}, which are not supported."));
        }
        let (timeout_ms, aliases) = (self.number()?, self.texts()?);
        if flags & IS_TEMPORARY != 0 {
            command.extend(words(&format!("TEMPORARY {}", timeout_ms / 1000)));
        }
        let size = self.reader.position() - start + name.len();
        self.found.commands.push([command, words("SCHEMA"), fields.concat()].concat());
        // Each command repeats the name, which must not multiply the size of the data.
        if name.len().saturating_mul(aliases.len()) > 256 * size {
            return None;
        }
        self.found
            .commands
            .extend(aliases.into_iter().map(|alias| vec!["FT.ALIASADD".into(), alias, name.into()]));
        Some(())
    }

    fn field(&mut self) -> Option<Command> {
        let mut field = vec![self.text()?];
        if self.version >= since::PATHS
            && let Some(path) = self.texts()?.pop()
        {
            field.splice(..0, [path, "AS".into()]);
        }
        let (kind, options, _place) = (self.number()?, self.number()?, self.number()?);
        field.extend(match kind {
            0x1 => words(&format!("TEXT WEIGHT {}", self.number().and(self.double())?)),
            0x2 => words("NUMERIC"),
            0x4 => words("GEO"),
            0x8 => {
                let (mut tag, separator) =
                    (words(["TAG", "TAG CASESENSITIVE"][self.number()? as usize % 2]), self.text()?);
                if !separator.is_empty() {
                    tag.extend(["SEPARATOR".into(), separator]);
                }
                tag
            }
            0x10 => words(&self.vector()?),
            0x20 => self.number_if(self.version >= since::COORDINATES).map(|_| words("GEOSHAPE"))?,
            _ => return None,
        });
        field.extend(
            OPTIONS.iter().filter(|(bits, _)| options & bits == *bits).map(|(_, word)| Vec::from(*word)),
        );
        Some(field)
    }

    fn vector(&mut self) -> Option<String> {
        let has_capacity = self.version < since::NO_CAPACITY;
        self.number_if(self.version >= since::VECTOR_BYTES)?;
        let algorithm = match self.choice(ALGORITHMS)? {
            "TIERED" => (self.choice(ALGORITHMS)?, self.number()?).0,
            plain => plain,
        };
        let (element, dimensions, metric) = (self.choice(ELEMENTS)?, self.number()?, self.choice(METRICS)?);
        let mut options = format!("TYPE {element} DIM {dimensions} DISTANCE_METRIC {metric}");
        self.number_if(self.version >= since::SEVERAL_VECTORS)?;
        self.number_if(has_capacity)?;
        match algorithm {
            "FLAT" => _ = self.number_if(has_capacity)?,
            "HNSW" => {
                options += &format!(
                    " M {} EF_CONSTRUCTION {} EF_RUNTIME {}",
                    self.number()?,
                    self.number()?,
                    self.number()?
                )
            }
            _ => (0..5).try_for_each(|_| self.number().map(drop))?,
        }
        if algorithm != "FLAT" && !has_capacity {
            let _epsilon = self.double()?;
        }
        self.number_if(algorithm == "HNSW" && self.version >= since::RERANK)?;
        Some(format!("VECTOR {algorithm} {} {options}", options.split(' ').count()))
    }
}
