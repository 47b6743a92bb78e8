//! Reads the fields of a key: for an index, and for results.

use base::Slot;
use json::{Budget, Number, Value, quote};
use smallvec::SmallVec;
use store::Keyspace;
use store::types::int::IntText;
use store::types::{Hash, Json};

use crate::scalar::{Row, Scalar};
use crate::schema::{Definition, Field, Kind, Source, VectorOptions};
use crate::text::{self, Bytes};
use crate::words::parse_float;
use crate::{Result, shown};

/// The largest latitude that Redis takes, in degrees.
const LATITUDE_MAX: f64 = 85.051_128_78;

/// The value of a key that an index covers.
pub(crate) struct Document<'a> {
    /// For all that is read from it.
    budget: Budget,
    /// The budget has the share for the content. A hash is measured only if that is needed.
    is_measured: std::cell::Cell<bool>,
    content: Content<'a>,
    expires_ms: Option<u64>,
    now_ms: u64,
}

#[derive(Clone, Copy)]
enum Content<'a> {
    Hash(&'a Hash),
    Json(Value<'a>),
}

/// What an index keeps of one field of a document.
pub(crate) enum Cell {
    Missing,
    /// Words or tags. `None` stands between the words of two texts.
    Terms(Vec<Option<Bytes>>),
    /// For places: the latitude and the longitude of each.
    Numbers(SmallVec<f64, 2>),
    Vector(Vec<f64>),
}

/// How a value is loaded.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Form {
    /// As it is stored.
    Stored,
    /// As a number if it is one, for calculations.
    Number,
    /// In small letters.
    Folded,
    /// All values of a path as a JSON array (dialect 3).
    Array,
    /// The same, but a single value stands alone. Redis shows a SORTABLE field that way.
    ArrayIfSeveral,
}

/// Whether Redis takes these coordinates.
pub(crate) fn is_on_earth(longitude: f64, latitude: f64) -> bool {
    longitude.abs() <= 180.0 && latitude.abs() <= LATITUDE_MAX
}

/// The longitude and the latitude in a text.
pub(crate) fn parse_place(text: &[u8]) -> Option<(f64, f64)> {
    let mut parts = text.splitn(2, |byte| b", ".contains(byte)).map(parse_float);
    parts.next()?.zip(parts.next()?)
}

impl<'a> Document<'a> {
    /// `None` if the key does not exist, has expired or has another type.
    pub(crate) fn find(
        keys: &'a Keyspace,
        is_json: bool,
        slot: Slot,
        key: &[u8],
        now_ms: u64,
    ) -> Option<Document<'a>> {
        let entry = keys.get(slot, key).filter(|entry| !entry.is_expired(now_ms) && !keys.is_hidden(slot))?;
        let content = match is_json {
            true => Content::Json(entry.get::<Json>()?.value()),
            false => Content::Hash(entry.get::<Hash>().filter(|hash| hash.iter(now_ms).next().is_some())?),
        };
        Some(Document {
            budget: Budget::for_each(),
            is_measured: false.into(),
            content,
            expires_ms: entry.expire_at(),
            now_ms,
        })
    }

    /// When it may read differently without a change: the key or a field expires then. Unix ms.
    pub(crate) fn valid_until_ms(&self) -> Option<u64> {
        let of_field = match self.content {
            // A replica keeps expired fields until its master deletes them.
            Content::Hash(hash) if hash.next_expiry().is_some_and(|at_ms| at_ms <= self.now_ms) => {
                hash.iter(self.now_ms).filter_map(|field| field.expiry).min()
            }
            Content::Hash(hash) => hash.next_expiry(),
            Content::Json(_) => None,
        };
        self.expires_ms.into_iter().chain(of_field).min()
    }

    fn measure(&self) {
        if !self.is_measured.replace(true) {
            self.budget.grant(match self.content {
                Content::Json(root) => root.text_len(),
                Content::Hash(hash) => hash
                    .iter(self.now_ms)
                    .map(|field| field.value.as_bytes(&mut IntText::default()).len())
                    .sum(),
            });
        }
    }

    /// Takes the memory for a copy from the budget.
    fn copy(&self, bytes: usize) -> Result<()> {
        if bytes > self.budget.bytes_left() {
            self.measure();
        }
        Ok(self.budget.take(bytes)?)
    }

    fn with_field<R>(&self, hash: &Hash, name: &[u8], read: impl FnOnce(&[u8]) -> R) -> Result<Option<R>> {
        let Some(field) = hash.get(name, self.now_ms) else { return Ok(None) };
        let digits = &mut IntText::default();
        let text = field.value.as_bytes(digits);
        self.copy(text.len()).map(|()| Some(read(text)))
    }

    /// The first `most` values of a path.
    fn select(&self, root: Value<'a>, source: &Source, most: usize) -> Result<SmallVec<Value<'a>, 1>> {
        self.measure();
        let found = source.path.as_ref().map(|path| path.select(root, &self.budget)).transpose()?;
        found
            .into_iter()
            .flatten()
            .take(most)
            .map(|found| self.copy(found.value.text_len() + 1).map(|()| found.value))
            .collect()
    }

    /// What an index keeps of each field; `None` if its FILTER leaves the document out.
    pub(crate) fn cells(&self, definition: &Definition, key: &[u8]) -> Result<Option<Vec<Cell>>> {
        let is_admitted = definition.filter.as_ref().map_or(Ok(true), |filter| filter.admits(key, self))?;
        is_admitted
            .then(|| definition.fields.iter().map(|field| self.cell(definition, field)).collect())
            .transpose()
    }

    /// # Errors
    /// Why the value does not fit the field.
    pub(crate) fn cell(&self, definition: &Definition, field: &Field) -> Result<Cell> {
        let mut cell = Cell::Missing;
        match self.content {
            Content::Hash(hash) => {
                let add = |text: &[u8]| cell.add_text(definition, field, text);
                self.with_field(hash, &field.source.identifier, add)?.transpose()?;
            }
            Content::Json(root) => {
                for value in self.select(root, &field.source, usize::MAX)? {
                    match (value.kind(), field.kind) {
                        (json::Kind::Array, Kind::Vector(options)) => {
                            cell.add_vector(vector_of(value, &options))?
                        }
                        (json::Kind::Array, _) => {
                            cell.add_value(definition, field, Value::Text("null"))?;
                            value
                                .children()
                                .try_for_each(|(_, element)| cell.add_value(definition, field, element))?
                        }
                        _ => cell.add_value(definition, field, value)?,
                    }
                }
            }
        }
        Ok(cell)
    }

    /// The vector in a field of a hash.
    pub(crate) fn binary_vector(&self, source: &Source, options: &VectorOptions) -> Option<Vec<f64>> {
        let Content::Hash(hash) = self.content else { return None };
        self.with_field(hash, &source.identifier, |bytes| options.decode(bytes)).ok()??
    }

    /// A value for a result; `None` if there is none.
    pub(crate) fn load(&self, source: &Source, form: Form) -> Result<Option<Scalar>> {
        let of_text = |text: &[u8]| match form {
            Form::Number => parse_float(text).map_or_else(|| Scalar::of_text(text), Scalar::Number),
            Form::Folded => Scalar::Text(text::fold(text)),
            Form::Stored | Form::Array | Form::ArrayIfSeveral => Scalar::of_text(text),
        };
        let shows_all = matches!(form, Form::Array | Form::ArrayIfSeveral);
        let values = match self.content {
            Content::Hash(hash) => return self.with_field(hash, &source.identifier, of_text),
            Content::Json(root) => self.select(root, source, if shows_all { usize::MAX } else { 1 })?,
        };
        let Some(&first) = values.first() else { return Ok(None) };
        if !shows_all {
            return Ok(Some(scalar_of(first, form)));
        }
        let text = match form == Form::ArrayIfSeveral && values.len() == 1 && !first.is_container() {
            true if first.kind() == json::Kind::Boolean => Some(first.text().as_bytes().into()),
            true => scalar_of(first, Form::Stored).text(),
            false => Some(
                format!("[{}]", Vec::from_iter(values.iter().map(|value| value.text())).join(","))
                    .into_bytes()
                    .into(),
            ),
        };
        let element = if first.kind() == json::Kind::Array { first.child(0) } else { Some(first) };
        let value = element.map_or(Scalar::Null, |element| scalar_of(element, Form::Number));
        Ok(Some(text.map_or(Scalar::Null, |text| Scalar::Shown(Box::new((value, text))))))
    }

    /// Adds all fields of a hash, or the text of a JSON document under the name `$`.
    pub(crate) fn load_all(&self, form: Form, row: &mut Row) {
        let earlier = row.len();
        let mut add = |name: &[u8], value: &[u8]| {
            if row[..earlier].iter().all(|(own, _)| **own != *name) {
                row.push((name.into(), Scalar::of_text(value)));
            }
        };
        match self.content {
            Content::Json(root) if form == Form::Array => add(b"$", format!("[{}]", root.text()).as_bytes()),
            Content::Json(root) => add(b"$", root.text().as_bytes()),
            Content::Hash(hash) => hash.iter(self.now_ms).for_each(|field| {
                add(
                    field.field.as_bytes(&mut IntText::default()),
                    field.value.as_bytes(&mut IntText::default()),
                )
            }),
        }
    }
}

fn vector_of(array: Value<'_>, options: &VectorOptions) -> Option<Vec<f64>> {
    let elements =
        array.children().map(|(_, element)| Some(options.element.round(element.as_number()?.as_f64())));
    elements
        .take(options.dimensions + 1)
        .collect::<Option<Vec<_>>>()
        .filter(|vector| vector.len() == options.dimensions)
}

fn scalar_of(value: Value<'_>, form: Form) -> Scalar {
    match (value.kind(), value.as_number().map(Number::as_f64)) {
        (json::Kind::Null, _) => Scalar::Null,
        (json::Kind::Boolean, _) => (value.as_bool() == Some(true)).into(),
        (json::Kind::String, _) => Scalar::of_text(&*value.as_str().unwrap_or_default()),
        (_, Some(number)) if form == Form::Number => Scalar::Number(number),
        (_, Some(_)) => Scalar::of_text(value.text().trim_end_matches(".0")),
        (_, None) => Scalar::of_text(&*value.text()),
    }
}

impl Cell {
    fn add_terms(&mut self, more: impl Iterator<Item = Bytes>, has_gap: bool) {
        match self {
            Cell::Terms(terms) => terms.extend(has_gap.then_some(None).into_iter().chain(more.map(Some))),
            _ => *self = Cell::Terms(more.map(Some).collect()),
        }
    }

    fn add_numbers(&mut self, more: &[f64]) {
        match self {
            Cell::Numbers(numbers) => numbers.extend_from_slice_copy(more),
            _ => *self = Cell::Numbers(more.into()),
        }
    }

    fn add_vector(&mut self, vector: Option<Vec<f64>>) -> Result<()> {
        /// With larger elements, a squared distance could be too large for a double.
        const ELEMENT_MAX: f64 = 1e150;
        *self = match (&self, vector) {
            (Cell::Vector(_), _) => return Err(error!("Several vectors in one field are not supported")),
            (_, None) => {
                return Err(error!("The vector does not have the type and the dimensions of the field"));
            }
            // Counting is vectorized, and stopping at the first is not.
            (_, Some(vector))
                if vector.iter().filter(|one| one.abs() <= ELEMENT_MAX).count() == vector.len() =>
            {
                Cell::Vector(vector)
            }
            (_, Some(_)) => return Err(error!("The vector has an element that is not finite")),
        };
        Ok(())
    }

    fn add_text(&mut self, definition: &Definition, field: &Field, value: &[u8]) -> Result<()> {
        match field.kind {
            Kind::Text { .. } if value.is_empty() => {
                self.add_terms(field.has("INDEXEMPTY").then(Bytes::new).into_iter(), true)
            }
            Kind::Text { .. } => {
                self.add_terms(text::words(value).filter(|word| !definition.stop_words.contains(word)), true)
            }
            Kind::Tag { separator } => {
                let tags = value.split(|byte| Some(*byte) == separator);
                let tags = tags.map(|tag| if separator.is_some() { tag.trim_ascii() } else { tag });
                let (keeps_empty, keeps_case) = (field.has("INDEXEMPTY"), field.has("CASESENSITIVE"));
                let tags = tags.filter(|tag| keeps_empty || !tag.is_empty());
                self.add_terms(tags.map(|tag| if keeps_case { tag.into() } else { text::fold(tag) }), false);
            }
            Kind::Numeric => self.add_numbers(&[
                parse_float(value).ok_or_else(|| error!("Invalid numeric value: '{}'", shown(value)))?
            ]),
            Kind::Geo => {
                let place =
                    parse_place(value).filter(|(longitude, latitude)| is_on_earth(*longitude, *latitude));
                let (longitude, latitude) =
                    place.ok_or_else(|| error!("Invalid geo string: '{}'", shown(value)))?;
                self.add_numbers(&[latitude, longitude]);
            }
            Kind::Vector(options) => self.add_vector(options.decode(value))?,
        }
        Ok(())
    }

    fn add_value(&mut self, definition: &Definition, field: &Field, value: Value<'_>) -> Result<()> {
        match (field.kind, value.kind(), value.as_number()) {
            (Kind::Vector(_), json::Kind::Null, _) => {}
            // The field is there, without a value.
            (Kind::Text { .. } | Kind::Tag { .. }, json::Kind::Null, _) => {
                self.add_terms([].into_iter(), false)
            }
            (_, json::Kind::Null, _) => self.add_numbers(&[]),
            (Kind::Numeric, _, Some(number)) => self.add_numbers(&[number.as_f64()]),
            (Kind::Tag { .. }, json::Kind::Boolean, _) => {
                self.add_text(definition, field, value.text().as_bytes())?
            }
            (Kind::Text { .. } | Kind::Tag { .. } | Kind::Geo, json::Kind::String, _) => {
                self.add_text(definition, field, value.as_str().unwrap_or_default().as_bytes())?
            }
            (_, kind, _) => {
                return Err(error!(
                    "Invalid JSON type: {} does not fit the field {}",
                    kind.name(),
                    quote(&shown(&field.name))
                ));
            }
        }
        Ok(())
    }
}
