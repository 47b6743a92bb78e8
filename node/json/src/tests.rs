//! Tests. Here an array or an object is stored as text only up to 24 bytes, so that they meet both forms.

use base::Random;
use serde_json::json;

use crate::*;

fn node(text: &str) -> Node {
    Node::parse(text.as_bytes()).unwrap()
}

fn select(document: &str, path: &str) -> String {
    let (document, path) = (node(document), Path::parse(path.as_bytes(), &Budget::for_parsing()).unwrap());
    Vec::from_iter(
        path.select(document.value(), &Budget::for_running()).unwrap().iter().map(|found| found.value.text()),
    )
    .join(" ")
}

fn random_value(random: &mut Random, depth: u64) -> serde_json::Value {
    let text = |random: &mut Random| ["", "a", "b", "\"],", "\\", "é\n", "\u{1}/"][random.below(7) as usize];
    match random.below(5 + 3 * depth.min(1)) {
        0 => json!(null),
        1 => json!(random.below(2) == 0),
        2 => json!(random.next_u64() as i64 >> random.below(64)),
        3 => json!((random.next_f64() - 0.5) * 10f64.powi(random.below(40) as i32 - 20)),
        4 => json!(text(random)),
        5 => (0..random.below(6)).map(|_| random_value(random, depth - 1)).collect(),
        _ => (0..random.below(6)).map(|_| (text(random), random_value(random, depth - 1))).collect(),
    }
}

#[test]
fn a_text_has_one_compact_form() {
    for (text, compact) in [
        ("\u{feff} { \"a\" :\t[ 1 , 2 ]\r\n}\n", r#"{"a":[1,2]}"#),
        (r#"{"a":1,"b":{"c":1,"c":2},"\u0061":3}"#, r#"{"a":3,"b":{"c":2}}"#),
        (r#""\u00e9\/\\u\ud83d\ude00\u000a""#, "\"é/\\\\u😀\\n\""),
        ("[1.50,1E2,-0,0.000001,0.00001,1e+30,100.0]", "[1.5,100.0,-0.0,1e-6,0.00001,1e30,100.0]"),
        ("[18446744073709551615,18446744073709551616]", "[18446744073709551615,1.8446744073709552e19]"),
    ] {
        assert_eq!(node(text).value().text(), compact);
    }
    let many = format!("{{{}}}", Vec::from_iter((0..60).map(|at| format!("\"{}\":{at}", at % 20))).join(","));
    assert_eq!(select(&many, "$['0','19']"), "40 59");
}

#[test]
fn a_bad_text_is_refused_with_its_cause() {
    let nested = |depth: usize| "[".repeat(depth) + &"]".repeat(depth);
    assert_eq!(node(&nested(DEPTH_MAX)).value().depth(), DEPTH_MAX);
    for (text, cause) in [
        (&b"{"[..], "EOF while parsing an object at line 1 column 1"),
        (b"[1e999]", "number out of range"),
        (br#""\ud800""#, "hex escape"),
        (b"\"\xff\"", "not UTF-8"),
        (nested(DEPTH_MAX + 1).as_bytes(), "recursion limit exceeded"),
        (nested(1 << 20).as_bytes(), "recursion limit exceeded"),
    ] {
        assert!(Node::parse(text).err().unwrap().0.contains(cause), "{cause}");
    }
}

#[test]
fn paths_find_what_they_name() {
    let shop = r#"{"a":1,"b c":{"a":[10,20,30,40]},"items":[{"n":"pen","p":2},{"n":"Ink","p":7.5,"x":null}],"max":5}"#;
    for (path, found) in [
        ("a", "1"),
        ("[\"b c\"].a[-1]", "40"),
        ("$..a", "1 [10,20,30,40]"),
        ("$['b c'].a[1:]", "20 30 40"),
        ("$['b c'].a[:-1:2]", "10 30"),
        ("$['b c'].a[3,0,9,-9]", "40 10"),
        ("$.items[*].p", "2 7.5"),
        ("$.items[?(@.p < $.max)].n", "\"pen\""),
        ("$.items[?(@.p == 2.0 || @.x && @.n =~ '(?i)^i')].p", "2 7.5"),
        ("$.items[?(!@.x)].p", "2"),
        ("$.a[?(@ > 0)]", "1"),
        ("$.a.b", ""),
    ] {
        assert_eq!(select(shop, path), found, "{path}");
    }
}

#[test]
fn a_path_that_would_never_end_is_refused() {
    let deep = node(&("[1,".repeat(100) + "1" + &"]".repeat(100)));
    assert!(
        Path::parse(b"$..*..*..*..*..*..*", &Budget::for_parsing())
            .unwrap()
            .select(deep.value(), &Budget::for_running())
            .is_err()
    );
    assert!(Path::parse(format!("$[?{}", "(".repeat(100_000)).as_bytes(), &Budget::for_parsing()).is_err());
}

#[test]
fn any_text_is_a_path_or_an_error() {
    let pieces = [
        "$", ".", "..", "[", "]", "?", "(", ")", "@", "*", "a", "é", "'", "\"", "\\", "-1", ":", ",", "=~",
        "<", "&&",
    ];
    let (random, mut parsed) = (&mut Random::new(1), 0);
    for _ in 0..100_000 {
        let text = String::from_iter(
            (0..random.below(9)).map(|_| pieces[random.below(pieces.len() as u64) as usize]),
        );
        if let Ok(path) = Path::parse(text.as_bytes(), &Budget::for_parsing()) {
            path.select(node(&random_value(random, 3).to_string()).value(), &Budget::for_running()).unwrap();
            parsed += 1;
        }
    }
    assert!(parsed > 1000);
}

/// Changes a random container of both documents alike.
fn change(random: &mut Random, ours: &mut Node, model: &mut serde_json::Value) {
    let (mut place, mut value, mut model) = (Place::new(), ours.value(), model);
    while random.below(3) > 0
        && let at = random.below(value.count().max(1) as u64) as usize
        && let Some((name, child)) = value.children().nth(at).filter(|(_, child)| child.is_container())
    {
        model = if name.is_empty() { &mut model[at] } else { &mut model[&*unquote(name)] };
        place.push(at as u32);
        value = child;
    }
    let (new, at, choice) =
        (random_value(random, 2), random.below(value.count() as u64 + 1) as usize, random.below(4));
    let element = node(&new.to_string());
    ours.edit(&[place], |_, ours| match (&mut *model, choice) {
        (serde_json::Value::Array(model), 0) => {
            let indexes = Vec::from_iter((at..model.len()).step_by(2));
            indexes.iter().rev().for_each(|at| drop(model.remove(*at)));
            ours.open().remove_all(&indexes);
        }
        (serde_json::Value::Array(model), 1) => {
            *model = model[at / 2..at].to_vec();
            ours.open().trim(at / 2..at);
        }
        (serde_json::Value::Array(model), _) => {
            model.splice(at..at, [new.clone(), new.clone()]);
            ours.open().insert(at, &[element.clone(), element.clone()]);
        }
        (model, _) => {
            let patch = json!({ ["a", "b", "c", "\\"][choice as usize]: new });
            merge(model, &patch);
            ours.merge(node(&patch.to_string()).value());
        }
    });
}

fn merge(model: &mut serde_json::Value, patch: &serde_json::Value) {
    let Some(members) = patch.as_object() else { return *model = patch.clone() };
    let mut object = model.as_object().cloned().unwrap_or_default();
    for (name, value) in members {
        match value.is_null() {
            true => drop(object.remove(name)),
            false => merge(object.entry(name).or_insert(json!(null)), value),
        }
    }
    *model = object.into();
}

#[test]
fn random_changes_give_what_they_give_on_a_tree() {
    for seed in 0..300 {
        let random = &mut Random::new(seed);
        let mut model = json!([random_value(random, 4), random_value(random, 4)]);
        let mut ours = node(&serde_json::to_string_pretty(&model).unwrap());
        for _ in 0..30 {
            change(random, &mut ours, &mut model);
            let (text, mut in_parts, mut cursor) =
                (ours.value().text(), String::new(), TextCursor::default());
            assert_eq!(serde_json::from_str::<serde_json::Value>(&text).unwrap(), model, "seed {seed}");
            while !cursor.write(ours.value(), 5, &mut in_parts) {}
            assert_eq!((&in_parts[..], ours.value().text_len()), (&text[..], text.len()), "seed {seed}");
            assert_eq!(ours.parts(), node(&text).parts(), "seed {seed}: the form depends on the text alone");
        }
        while !ours.drain(3) {}
    }
}

#[test]
fn a_layout_indents_each_level() {
    let mut text = String::new();
    Layout { indent: "_", newline: "/", space: "+", ..Layout::default() }.write(
        node(r#"{"a":[1,[]],"b":{}}"#).value(),
        0,
        &mut text,
    );
    assert_eq!(text, r#"{/_"a":+[/__1,/__[]/_],/_"b":+{}/}"#);
}
