//! Ports that are told to others instead of the real ones, because a container engine or a router forwards them.

use std::sync::LazyLock;

use crate::kind::Kind;
use crate::value::{Field, Value};
use crate::{Config, directives};

/// The value of `cluster-announce-port` and its like: the first core's port, from which the others count up, or a port
/// for each core.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AnnouncedPorts(Vec<u16>);

impl AnnouncedPorts {
    /// The port that `core` announces; 0 for its real one.
    pub fn of_core(&self, core: usize) -> u16 {
        self.get(core).unwrap_or(0)
    }

    fn get(&self, core: usize) -> Option<u16> {
        match self.0[..] {
            [0] => Some(0),
            [first] => u16::try_from(usize::from(first) + core).ok(),
            _ => self.0.get(core).copied(),
        }
    }
}

impl Field for AnnouncedPorts {
    fn read(&self) -> Value {
        Value::Words(self.0.iter().map(u16::to_string).collect())
    }

    fn write(&mut self, value: Value) {
        let mut words: Vec<String> = Vec::new();
        words.write(value);
        self.0 = words.iter().map(|word| word.parse().expect("Kind::Ports has checked it")).collect();
    }
}

/// Whether the directive `name` is the first core's port, from which the other cores count up.
pub fn is_per_core_port(name: &[u8]) -> bool {
    // CONFIG GET * asks for every name.
    static NAMES: LazyLock<Vec<&str>> = LazyLock::new(|| {
        let rows = directives::rows()
            .filter(|row| matches!(row.kind, Kind::Ports) || matches!(row.name, "port" | "tls-port"));
        rows.flat_map(|row| row.names()).collect()
    });
    NAMES.iter().any(|known| known.as_bytes().eq_ignore_ascii_case(name))
}

impl Config {
    /// Checks that each of `cores` cores has its announced ports.
    ///
    /// # Errors
    /// The name of the directive, and the reason.
    pub fn check_announced_ports(&self, cores: usize) -> Result<(), (&'static str, String)> {
        for row in directives::rows().filter(|row| matches!(row.kind, Kind::Ports)) {
            let mut ports = AnnouncedPorts::default();
            ports.write(row.read(self));
            if ports.get(cores - 1).is_none() {
                let highest = usize::from(u16::MAX) + 1 - cores;
                return Err((
                    row.name,
                    format!("{cores} cores need {cores} ports, or a first one up to {highest}"),
                ));
            }
        }
        Ok(())
    }
}
