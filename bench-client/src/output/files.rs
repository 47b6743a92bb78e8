//! Writes a result to the terminal and to the requested files. `-` means standard output; the text for users then goes
//! to standard error.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use crate::console;
use crate::options::Options;
use crate::output::{csv, hdr, html};
use crate::report::Report;
use crate::stats::Second;

fn named(options: &Options) -> impl Iterator<Item = &PathBuf> + Clone {
    [&options.json, &options.csv, &options.hdr, &options.html].into_iter().flatten()
}

fn is_stdout(path: &Path) -> bool {
    path.as_os_str() == "-"
}

/// Checks before the run that all files can be written.
pub fn check(options: &Options) -> Result<(), String> {
    check_paths(named(options))
}

/// The same for any files.
pub fn check_paths<'a>(paths: impl Iterator<Item = &'a PathBuf> + Clone) -> Result<(), String> {
    if paths.clone().filter(|path| is_stdout(path)).count() > 1 {
        return Err("only one result can go to standard output (-)".into());
    }
    for path in paths.filter(|path| !is_stdout(path)) {
        let opened = fs::OpenOptions::new().create(true).append(true).open(path);
        opened.map_err(|e| format!("cannot write {}: {e}", path.display()))?;
    }
    Ok(())
}

/// Prints text for the user.
pub fn show(options: &Options, text: &str) {
    show_beside(named(options), text);
}

/// Prints text for the user where it does not mix with the files `paths`.
pub fn show_beside<'a>(mut paths: impl Iterator<Item = &'a PathBuf>, text: &str) {
    if paths.any(|path| is_stdout(path)) { console::note(text) } else { console::show(text) }
}

/// Writes a file or standard output.
pub fn put(path: &Path, bytes: &[u8]) -> Result<(), String> {
    if is_stdout(path) {
        console::show(bytes);
        return Ok(());
    }
    fs::write(path, bytes).map_err(|e| format!("cannot write {}: {e}", path.display()))
}

/// Writes all requested files.
pub fn write(
    options: &Options,
    report: &Report,
    start: SystemTime,
    seconds: &[(String, Vec<Second>)],
) -> Result<(), String> {
    if let Some(path) = &options.json {
        let json = serde_json::to_vec(report).map_err(|e| e.to_string())?;
        put(path, &json)?;
    }
    if let Some(path) = &options.csv {
        put(path, csv::render(report).as_bytes())?;
    }
    if let Some(path) = &options.hdr {
        put(path, &hdr::render(start, seconds)?)?;
    }
    if let Some(path) = &options.html {
        put(path, html::render(report).as_bytes())?;
    }
    Ok(())
}
