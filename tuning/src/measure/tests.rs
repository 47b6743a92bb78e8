//! Compares predicted sizes with the memory usage of a real server, for data sets that were not measured before.

use std::path::PathBuf;

use super::load;
use super::server::Server;
use super::stable_memory;
use crate::size::constants::{Constants, DataSet, Kind};
use crate::size::model::{self, KeyGroup};

/// Maximum relative error.
const TOLERANCE: f64 = 0.10;

/// The server binary in the same build folder as this test.
fn binary() -> PathBuf {
    let test = std::env::current_exe().expect("a running test has a path");
    let found = test.ancestors().map(|folder| folder.join("ringmaster")).find(|path| path.is_file());
    found.expect("ringmaster is missing: run tests/run, or cargo build")
}

/// A data set of one type. In a mixed set, each type must use a different key length to keep the keys distinct.
fn set(kind: Kind, keys: u64, key: u64, elements: u64, element: u64) -> DataSet {
    DataSet { kind, key, elements, element, keys, resident: 0 }
}

fn foretold(set: &DataSet) -> f64 {
    let (field, value) = if set.kind == Kind::Hash {
        (set.element / 2, set.element - set.element / 2)
    } else {
        (0, set.element)
    };
    let sort = KeyGroup { kind: set.kind, key: set.key, elements: set.elements, value, field };
    (sort.payload() as f64 + model::overhead(&Constants::built_in(), &sort)) * set.keys as f64
}

/// Loads the sets into a separate server and compares. Only anonymous memory counts, because pages of the program
/// itself are loaded while it runs.
fn holds(place: u16, sets: &[DataSet]) {
    let port = 10_000 + (std::process::id() % 180) as u16 * 10 + place;
    let server = Server::start(&binary(), port, 1).expect("the server starts");
    let before = stable_memory(&server).expect("it runs");
    let mut connection = load::connect(port).expect("it listens");
    sets.iter().for_each(|set| load::fill(&mut connection, set).expect("it takes them"));
    let taken = (stable_memory(&server).expect("it runs") - before) as f64;
    let foretold: f64 = sets.iter().map(foretold).sum();
    let off = foretold / taken - 1.0;
    println!("foretold {foretold:.0}, taken {taken:.0}: {:+.1} %", off * 100.0);
    assert!(off.abs() <= TOLERANCE, "foretold {foretold:.0}, taken {taken:.0}: {:+.1} %", off * 100.0);
}

#[test]
fn small_strings() {
    holds(0, &[set(Kind::String, 750_000, 22, 1, 40)]);
}

#[test]
fn large_strings() {
    holds(1, &[set(Kind::String, 3000, 30, 1, 20_500)]);
}

#[test]
fn hashes_small_and_large() {
    holds(2, &[set(Kind::Hash, 120_000, 20, 12, 41), set(Kind::Hash, 96, 21, 2000, 55)]);
}

#[test]
fn sorted_sets_small_and_large() {
    holds(3, &[set(Kind::Zset, 15_000, 18, 50, 20), set(Kind::Zset, 60, 19, 1500, 33)]);
}

#[test]
fn long_lists() {
    holds(5, &[set(Kind::List, 50, 18, 1100, 900)]);
}

#[test]
fn all_sorts_of_keys() {
    holds(
        4,
        &[
            set(Kind::String, 80_000, 25, 1, 110),
            set(Kind::Hash, 5000, 24, 20, 62),
            set(Kind::Set, 6000, 23, 40, 17),
            set(Kind::List, 4000, 22, 70, 28),
            set(Kind::Zset, 5000, 21, 30, 18),
        ],
    );
}
