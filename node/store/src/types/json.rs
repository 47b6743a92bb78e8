//! JSON documents as a type of value. They are saved as RedisJSON 2 saves them: as their text.

use std::ops::{Deref, DerefMut};

use ::json::{Node, TextCursor};

use crate::serialize::decode::{LoadContext, Loaded};
use crate::serialize::digest::Digest;
use crate::serialize::format::{Family, RdbType};
use crate::serialize::modules::{ModuleId, part};
use crate::serialize::reader::{Read, ReadError, Reader};
use crate::serialize::rewrite::{CommandBuilder, bytes_max};
use crate::serialize::writer::Writer;
use crate::slab::Mover;
use crate::table::Prefetch;
use crate::types::ValueType;
use crate::types::int::IntText;

const MODULE: ModuleId = ModuleId::new(b"ReJSON-RL", 3);
/// Redis 8.8 saves them as CBOR.
const BINARY: ModuleId = ModuleId::new(b"ReJSON-RL", 4);

/// A JSON document.
#[derive(Clone)]
pub struct Json(Box<Node>);

impl Json {
    /// Writes about `bytes` further bytes of the text. Returns `None` at its end.
    fn write_text(&self, from: Option<TextCursor>, bytes: usize, out: &mut Writer) -> Option<TextCursor> {
        let (mut cursor, mut text) = (from.unwrap_or_default(), String::new());
        let is_complete = cursor.write(self.value(), bytes, &mut text);
        out.raw(text.as_bytes());
        (!is_complete).then_some(cursor)
    }
}

impl From<Node> for Json {
    fn from(root: Node) -> Json {
        Json(Box::new(root))
    }
}

impl Deref for Json {
    type Target = Node;

    fn deref(&self) -> &Node {
        &self.0
    }
}

impl DerefMut for Json {
    fn deref_mut(&mut self) -> &mut Node {
        &mut self.0
    }
}

impl ValueType for Json {
    const NAME: &'static str = "ReJSON-RL";
    const OBJECT_TYPE: u32 = 5;
    const KEYSIZES_NAME: Option<&'static str> = None;

    type SavePosition = TextCursor;
    type RewritePosition = TextCursor;
    type Loader = ModuleId;

    fn encoding_name(&self) -> &'static str {
        "raw"
    }

    fn element_count(&self) -> usize {
        self.parts()
    }

    fn must_delete(&self) -> bool {
        false
    }

    fn memory_bytes(&self) -> usize {
        self.value().memory_bytes()
    }

    fn freeze(&self) -> Json {
        self.clone()
    }

    fn unshared_bytes(&self, total: usize) -> usize {
        (total as f64 * self.unshared_fraction(32)) as usize
    }

    fn prefetch(&self) -> Option<&dyn Prefetch> {
        base::prefetch::read(&*self.0);
        None
    }

    fn free_effort(&self) -> usize {
        self.parts()
    }

    fn drain(&mut self, count: usize) -> bool {
        self.0.drain(count)
    }

    fn defragment(&mut self, cursor: u128, mover: &mut Mover) -> u128 {
        mover.boxed(&mut self.0);
        self.relocate(cursor as usize, &mut |text| mover.wants_value(text)) as u128
    }

    fn digest(&self, digest: &mut Digest) {
        digest.push(self.value().text().as_bytes());
    }

    fn rdb_type(&self, _: Family) -> RdbType {
        RdbType::Module(MODULE)
    }

    fn save_part(
        &self,
        from: Option<TextCursor>,
        _: Family,
        end: usize,
        out: &mut Writer,
    ) -> Option<TextCursor> {
        let value = self.value();
        if from.is_none() {
            out.length(part::STRING);
        }
        if value.text_len() <= bytes_max() {
            out.blob(value.text().as_bytes());
        } else {
            if from.is_none() {
                out.length(value.text_len() as u64);
            }
            if let Some(cursor) = self.write_text(from, end.saturating_sub(out.len()).min(bytes_max()), out) {
                return Some(cursor);
            }
        }
        out.length(part::END);
        None
    }

    fn begin_load(rdb_type: RdbType, _version: u16) -> Option<ModuleId> {
        [MODULE, BINARY].into_iter().find(|module| rdb_type == RdbType::Module(*module))
    }

    fn load_part(module: &mut ModuleId, reader: &mut Reader<'_>, _: LoadContext<'_>) -> Read<Loaded<Json>> {
        const NO_TEXT: ReadError = ReadError::Malformed("a JSON document that is not one text");
        (reader.length()? == part::STRING).then_some(()).ok_or(NO_TEXT)?;
        let text = reader.text()?;
        (reader.length()? == part::END).then_some(()).ok_or(NO_TEXT)?;
        let buffer = &mut IntText::default();
        let root = match *module {
            BINARY => {
                ::json::text_of_cbor(text.as_bytes(buffer)).and_then(|text| Node::parse(text.as_bytes()).ok())
            }
            _ => Node::parse(text.as_bytes(buffer)).ok(),
        };
        root.map(|root| Loaded::Value(root.into()))
            .ok_or(ReadError::Malformed("a JSON document that is malformed, or deeper than 127 levels"))
    }

    fn rewrite_part(&self, key: &[u8], from: Option<TextCursor>, out: &mut Writer) -> Option<TextCursor> {
        if from.is_none() {
            CommandBuilder::of("JSON.SET").bytes(key).text("$").write_head(self.value().text_len(), out);
        }
        let next = self.write_text(from, bytes_max(), out);
        if next.is_none() {
            out.raw(b"\r\n");
        }
        next
    }

    #[cfg(test)]
    fn example(size: usize) -> Json {
        let members = Vec::from_iter((0..size).map(|i| format!(r#""member:{i}":[{i},"text"]"#)));
        Node::parse(format!("{{{}}}", members.join(",")).as_bytes()).unwrap().into()
    }
}
