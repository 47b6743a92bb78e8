//! The modules of `bench-client` do not import each other in a cycle. A module is a file with the folder of its name.

use std::collections::{BTreeMap, BTreeSet};

use crate::{read, root, rust_files};

/// For each module, those that it imports.
type Imports = BTreeMap<String, BTreeSet<String>>;

/// The top-level modules that `source` names, outside its comments and tests.
fn imports(source: &str) -> BTreeSet<String> {
    let code = source.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    let paths = code.lines().filter(|line| !line.trim_start().starts_with("//"));
    let name = |path: &str| -> String {
        assert!(!path.starts_with('{'), "import one module per line, not crate::{path}");
        path.chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect()
    };
    paths.flat_map(|line| line.split("crate::").skip(1)).map(name).collect()
}

/// The modules that are in a cycle, or between two. The others can be taken away from above or from below.
fn in_cycles(mut modules: Imports) -> Imports {
    loop {
        let before = modules.clone();
        modules.retain(|name, imports| {
            imports.retain(|import| import != name && before.contains_key(import));
            !imports.is_empty() && before.values().any(|others| others.contains(name))
        });
        if modules == before {
            return modules;
        }
    }
}

#[test]
fn the_load_generator_has_no_cycle_of_imports() {
    let folder = root().join("bench-client/src");
    let mut modules = Imports::new();
    for file in rust_files(&folder) {
        let top = file.strip_prefix(&folder).unwrap().iter().next().unwrap().to_string_lossy();
        modules.entry(top.trim_end_matches(".rs").to_owned()).or_default().extend(imports(&read(&file)));
    }
    assert!(modules["bench"].contains("engine"), "imports are found");
    assert_eq!(in_cycles(modules), Imports::new());
}

#[test]
fn a_cycle_is_found() {
    let sources = [
        ("top", "use crate::a::A;"),
        ("a", "use crate::b::{B, C};\nuse crate::bottom;"),
        ("b", "fn f() { crate::a::g() }"),
        ("bottom", "/// See [`crate::top`].\nuse crate::bottom::part;"),
    ];
    let modules = sources.map(|(name, source)| (name.to_owned(), imports(source))).into();
    assert_eq!(in_cycles(modules).into_keys().collect::<Vec<_>>(), ["a", "b"]);
}
