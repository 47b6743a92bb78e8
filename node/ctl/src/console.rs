//! What the operator sees and is asked.

use std::io::{IsTerminal, Write, stderr, stdin, stdout};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::Result;
use crate::cli::Consent;

/// Like `println!`. A closed pipe must not end the program in the middle of a change.
macro_rules! say {
    ($($format:tt)*) => { $crate::console::write_line(&format!($($format)*)) };
}

/// Time between two lines of progress.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// A line may have texts of a server or a file, which must not control the terminal.
pub fn printable(line: &str) -> String {
    line.replace(|c: char| c.is_control() && c != '\n', "?")
}

/// With `--json`, the object that is printed at the end.
static RESULT: Mutex<Option<Value>> = Mutex::new(None);

fn result() -> MutexGuard<'static, Option<Value>> {
    RESULT.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Keeps the standard output for one JSON object.
pub fn begin_json() {
    *result() = Some(json!({ "messages": [] }));
}

pub fn is_json() -> bool {
    result().is_some()
}

/// Sets a field of the result for `--json`.
pub fn report(name: &str, value: impl Into<Value>) {
    if let Some(result) = &mut *result() {
        result[name] = value.into();
    }
}

pub fn end_json() {
    if let Some(result) = result().take() {
        let _ = writeln!(stdout(), "{result:#}");
    }
}

fn write(text: &str) {
    let output: &mut dyn Write = if is_json() { &mut stderr() } else { &mut stdout() };
    let _ = output.write_all(printable(text).as_bytes()).and_then(|()| output.flush());
}

pub fn write_line(line: &str) {
    write(&format!("{line}\n"));
    if let Some(messages) = result().as_mut().and_then(|result| result["messages"].as_array_mut()) {
        messages.push(line.trim().into());
    }
}

/// Whether to carry out the plan that was just shown.
///
/// # Errors
/// The operator has not agreed.
pub fn agrees(consent: Consent) -> Result<bool> {
    if consent.dry_run || consent.yes {
        return Ok(!consent.dry_run);
    }
    write("Type 'yes' to go on: ");
    let mut answer = String::new();
    match stdin().read_line(&mut answer) {
        Ok(_) if answer.trim().eq_ignore_ascii_case("yes") => Ok(true),
        _ if stdin().is_terminal() => Err("Nothing was changed.".to_owned()),
        _ => Err("Nothing was changed. To go on without being asked, add --yes.".to_owned()),
    }
}

/// The error of a command that has failed before its first change.
pub fn unchanged(why: String) -> String {
    format!("{why}\nNothing was changed.")
}

/// Shows the state of long work now and then.
pub struct Progress(Instant);

impl Progress {
    pub fn begin() -> Progress {
        Progress(Instant::now())
    }

    pub fn show(&mut self, state: impl FnOnce() -> String) {
        if self.0.elapsed() >= PROGRESS_INTERVAL {
            write(&format!("    {}\n", state()));
            self.0 = Instant::now();
        }
    }
}

/// A number with its noun: `1 key`, `2 keys`.
pub fn counted(number: impl TryInto<u64>, noun: &str) -> String {
    match number.try_into().unwrap_or(u64::MAX) {
        1 => format!("1 {noun}"),
        number => format!("{number} {noun}s"),
    }
}

/// The first few of `names`, and how many more there are.
pub fn some_of(names: &[String]) -> String {
    match names.split_at_checked(4) {
        Some((first, rest)) if !rest.is_empty() => format!("{} and {} more", first.join(", "), rest.len()),
        _ => names.join(", "),
    }
}

/// Lines with aligned columns. The first row has their names.
pub fn table(rows: &[Vec<String>]) -> String {
    let width = |column: usize| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0);
    let line = |row: &Vec<String>| {
        let cell = |(column, text)| match column {
            0 => format!("{text:<0$}", width(column)),
            _ => format!("{text:>0$}", width(column)),
        };
        row.iter().enumerate().map(cell).collect::<Vec<_>>().join("  ")
    };
    rows.iter().map(line).collect::<Vec<_>>().join("\n")
}
