//! The measurements on which size calculations are based.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use serde::{Deserialize, Serialize};

/// The results of `ringmaster-tune measure`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Constants {
    /// When and how they were measured.
    pub measured: Measured,
    /// Costs of the process itself.
    pub process: Process,
    /// The limits of the compact encoding of each type: `[maximum number of elements, maximum length of an element]`.
    pub compact: BTreeMap<Kind, (u64, u64)>,
    /// The measured data sets.
    pub sets: Vec<DataSet>,
}

/// The conditions of a measurement.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Measured {
    /// The date.
    pub date: String,
    /// The server.
    pub server: String,
    /// The machine.
    pub machine: String,
    /// The command to repeat the measurement.
    pub command: String,
}

/// The memory usage of a process without data.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Process {
    /// Resident bytes with one core.
    pub base_bytes: u64,
    /// Additional resident bytes per further core.
    pub core_bytes: u64,
    /// Additional resident bytes per idle client.
    pub client_bytes: u64,
    /// Locked bytes per core.
    pub memlock_core_bytes: u64,
}

/// The types whose size can be calculated.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, clap::ValueEnum,
)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// One value per key.
    String,
    /// Fields with values.
    Hash,
    /// Members.
    Set,
    /// Members with scores.
    Zset,
    /// Ordered elements.
    List,
}

/// A measured data set and its memory usage.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct DataSet {
    /// The type of its keys.
    pub kind: Kind,
    /// Length of a key in bytes.
    pub key: u64,
    /// Number of elements per key; 1 for strings.
    pub elements: u64,
    /// Length of an element in bytes: a value, a member, or a field together with its value.
    pub element: u64,
    /// Number of keys.
    pub keys: u64,
    /// Resident bytes of the whole set.
    pub resident: u64,
}

impl DataSet {
    /// Overhead per key: resident bytes beyond those of its name and its elements. Negative if elements are stored
    /// compactly.
    pub fn overhead(&self) -> f64 {
        self.resident as f64 / self.keys as f64 - (self.key + self.elements * self.element) as f64
    }
}

impl Constants {
    /// The measurements included in the program.
    pub fn built_in() -> Constants {
        toml::from_str(include_str!("../../data/memory.toml")).expect("a test reads it")
    }

    /// Reads the measurements from a file, or returns the included ones.
    ///
    /// # Errors
    /// A message for the user.
    pub fn open(file: Option<&Path>) -> Result<Constants, String> {
        let Some(file) = file else { return Ok(Constants::built_in()) };
        let text = fs::read_to_string(file).map_err(|e| format!("cannot read {}: {e}", file.display()))?;
        toml::from_str(&text).map_err(|e| format!("{}: {e}", file.display()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_comes_with_the_program_is_whole() {
        let constants = Constants::built_in();
        assert!(constants.process.base_bytes > 1 << 20 && constants.process.memlock_core_bytes > 0);
        for kind in [Kind::String, Kind::Hash, Kind::Set, Kind::Zset, Kind::List] {
            let count = constants.sets.iter().filter(|set| set.kind == kind).count();
            assert!(count >= 4, "{kind:?} was measured {count} times");
        }
        let text = toml::to_string(&constants).unwrap();
        assert_eq!(toml::from_str::<Constants>(&text).unwrap(), constants);
    }
}
