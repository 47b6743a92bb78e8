//! The mutations that measure the simulator are seldom built, so this notices when the code moves away from one.

use std::collections::BTreeMap;

use crate::{read, root};

const TABLE: &str = "tests/sim/mutations/table.toml";

#[test]
fn mutations_still_apply() {
    let table: BTreeMap<String, Vec<BTreeMap<String, String>>> =
        toml::from_str(&read(&root().join(TABLE))).unwrap_or_else(|e| panic!("{TABLE}: {e}"));
    for (name, edits) in &table {
        for edit in edits {
            let (file, text) = (&edit["file"], &edit["text"]);
            let found = read(&root().join("node").join(file)).matches(text).count();
            assert!(found == 1, "{file} has `{text}` {found} times: adapt {name} in {TABLE}");
        }
    }
}
