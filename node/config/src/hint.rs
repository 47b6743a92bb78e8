//! Guesses what was meant by an unknown directive.

use crate::directives;

/// A sentence that helps to correct the unknown `name`, which is in lower case.
pub fn for_unknown(name: &str) -> Option<String> {
    if name.starts_with('-') {
        return Some(
            "Options have two dashes and their full name, as in '--port 7000'. See --help.".to_owned(),
        );
    }
    if let Some((name, _)) = name.split_once('=') {
        return Some(format!("Write a space instead of '=' after '{name}'."));
    }
    let allowed = if name.len() < 4 { 1 } else { 2 };
    let known = directives::rows().flat_map(|row| row.names());
    let (edits, nearest) =
        known.map(|known| (distance(name, known), known)).min_by_key(|(edits, _)| *edits)?;
    (edits <= allowed).then(|| format!("Did you mean '{nearest}'?"))
}

/// The number of bytes to insert, remove or replace to make `b` of `a`.
fn distance(a: &str, b: &str) -> usize {
    let mut row: Vec<usize> = (0..=b.len()).collect();
    for (i, x) in a.bytes().enumerate() {
        let mut diagonal = std::mem::replace(&mut row[0], i + 1);
        for (j, y) in b.bytes().enumerate() {
            let edits = (diagonal + usize::from(x != y)).min(row[j].min(row[j + 1]) + 1);
            diagonal = std::mem::replace(&mut row[j + 1], edits);
        }
    }
    row[b.len()]
}
