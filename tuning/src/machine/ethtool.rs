//! Parses the output of ethtool: `-l` (channels), `-g` (rings), `-c` (coalescing), `-k` (features).

use crate::root::{MachineFiles, ReadError};

/// A setting with its maximum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ranged {
    /// The maximum that the network card supports.
    pub max: u64,
    /// The current value.
    pub now: u64,
}

/// Reads a value of `-l` or `-g`, which print all maximums before the current values.
///
/// # Errors
/// ethtool is missing, or the network card does not have this setting.
pub fn ranged(root: &MachineFiles, option: &str, nic: &str, name: &str) -> Result<Ranged, ReadError> {
    let text = root.tool(&format!("ethtool {option} {nic}"))?;
    let mut numbers = values(&text, name).filter_map(|value| value.parse().ok());
    let absent = || ReadError::Absent(format!("{name} is not configurable on {nic}"));
    Ok(Ranged { max: numbers.next().ok_or_else(absent)?, now: numbers.next().ok_or_else(absent)? })
}

/// Reads a line `NAME: VALUE` of `-c`, `-k` or `-i`.
///
/// # Errors
/// ethtool is missing, or the network card does not have this setting.
pub fn value(root: &MachineFiles, option: &str, nic: &str, name: &str) -> Result<String, ReadError> {
    let text = root.tool(&format!("ethtool {option} {nic}"))?;
    let value = values(&text, name).next().filter(|value| *value != "n/a");
    value.map(str::to_owned).ok_or(ReadError::Absent(format!("{nic} does not report {name}")))
}

fn values<'a>(text: &'a str, name: &'a str) -> impl Iterator<Item = &'a str> {
    text.lines().filter_map(move |line| Some(line.trim_start().strip_prefix(name)?.strip_prefix(':')?.trim()))
}
