//! Writes values as text: with indentation, or in parts.

use crate::{Kind, TEXT_MAX, Value};

/// The options INDENT, NEWLINE and SPACE of JSON.GET. By default the text is compact.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Layout<'a> {
    /// Before each line, once for each level.
    pub indent: &'a str,
    /// After each line.
    pub newline: &'a str,
    /// After each colon.
    pub space: &'a str,
    /// Writing stops early once the text has more bytes than this.
    pub limit: usize,
}

impl Default for Layout<'_> {
    fn default() -> Self {
        Layout { indent: "", newline: "", space: "", limit: TEXT_MAX }
    }
}

fn brackets(value: Value<'_>) -> [char; 2] {
    if value.kind() == Kind::Object { ['{', '}'] } else { ['[', ']'] }
}

impl Layout<'_> {
    /// Appends the text of a value at this `level`.
    pub fn write(&self, value: Value<'_>, level: usize, out: &mut String) {
        match value {
            Value::Text(text) if self.is_compact() || !value.is_container() => out.push_str(text),
            _ => self.write_list(brackets(value), value.children(), level, out, |child, out| {
                self.write(child, level + 1, out)
            }),
        }
    }

    fn is_compact(&self) -> bool {
        self.indent.is_empty() && self.newline.is_empty() && self.space.is_empty()
    }

    /// Appends an array or an object. Its children have quoted names, which are empty in an array.
    pub fn write_list<T>(
        &self,
        [open, close]: [char; 2],
        children: impl Iterator<Item = (impl AsRef<str>, T)>,
        level: usize,
        out: &mut String,
        mut write: impl FnMut(T, &mut String),
    ) {
        let begin_line = |level: usize, out: &mut String| {
            if !self.is_compact() && out.len() <= self.limit {
                out.push_str(self.newline);
                let room = self.limit.saturating_sub(out.len()) / self.indent.len().max(1) + 1;
                (0..level.min(room)).for_each(|_| out.push_str(self.indent));
            }
        };
        out.push(open);
        let start = out.len();
        for (name, child) in children {
            if out.len() > self.limit {
                return;
            }
            if out.len() > start {
                out.push(',');
            }
            begin_line(level + 1, out);
            if !name.as_ref().is_empty() {
                out.extend([name.as_ref(), ":", self.space]);
            }
            write(child, out);
        }
        if out.len() > start {
            begin_line(level, out);
        }
        out.push(close);
    }
}

/// How much of the compact text of a value is written: for each open array or object, the index of its next child. Then
/// the offset in that child, if its text is cut.
#[derive(Default)]
pub struct TextCursor(Vec<usize>);

impl TextCursor {
    /// Appends about `bytes` further bytes of the text. Returns whether it is complete.
    pub fn write(&mut self, value: Value<'_>, bytes: usize, out: &mut String) -> bool {
        self.write_below(value, 0, out.len().saturating_add(bytes.max(1)), out)
    }

    fn write_below(&mut self, value: Value<'_>, depth: usize, end: usize, out: &mut String) -> bool {
        let Value::Open(container) = value else {
            let text = value.text();
            let from = if self.0.len() > depth { self.0.remove(depth) } else { 0 };
            let wanted = from.saturating_add(end.saturating_sub(out.len()));
            let to = (wanted..text.len()).find(|at| text.is_char_boundary(*at));
            out.push_str(&text[from..to.unwrap_or(text.len())]);
            self.0.extend(to);
            return to.is_none();
        };
        if self.0.len() == depth {
            self.0.push(0);
            out.push(brackets(value)[0]);
        }
        while let Some(child) = value.child(self.0[depth]) {
            let has_begun = self.0.len() > depth + 1;
            if !has_begun {
                if out.len() >= end {
                    return false;
                }
                let name = container.name(self.0[depth]);
                out.extend([
                    if self.0[depth] > 0 { "," } else { "" },
                    name,
                    if name.is_empty() { "" } else { ":" },
                ]);
            }
            if !self.write_below(child, depth + 1, end, out) {
                return false;
            }
            self.0[depth] += 1;
        }
        self.0.pop();
        out.push(brackets(value)[1]);
        true
    }
}
