//! Tests on a few keyspaces that stand for cores.

mod vectors;

use std::collections::BTreeMap;

use base::{Random, key_slot};
use resp::{ParsedReply, Reply, ReplyHeader};
use store::types::hash::Expiry;
use store::types::{Hash, Json, Limits};
use store::{Keyspace, Value};

use crate::*;

struct Process {
    cores: Vec<(Keyspace, Indexes)>,
    now_ms: u64,
}

/// The words of a line. `·` stands for a space.
fn words(line: &str) -> Vec<Vec<u8>> {
    line.split(' ').map(|word| word.replace('·', " ").into_bytes()).collect()
}

fn flat(reply: ParsedReply<'_>) -> String {
    match reply.header() {
        ReplyHeader::Array(_) => Vec::from_iter(reply.elements().map(flat)).join(" "),
        _ => {
            String::from_utf8_lossy(reply.string().unwrap_or(reply.raw()[1..].trim_ascii_end())).into_owned()
        }
    }
}

impl Process {
    fn new(cores: usize, schema: &str) -> Process {
        let mut process = Process { cores: (0..cores).map(|_| Default::default()).collect(), now_ms: 1000 };
        process
            .cores
            .iter_mut()
            .for_each(|(_, indexes)| indexes.define(&words(&format!("FT.CREATE i {schema}"))).unwrap());
        process
    }

    fn put(&mut self, key: &str, value: Option<Value<'_>>, expires_ms: Option<u64>) {
        let (slot, count) = (key_slot(key.as_bytes()), self.cores.len());
        let keys = &mut self.cores[slot.index() % count].0;
        match value {
            Some(value) => drop(keys.set(slot, key.as_bytes(), value, expires_ms)),
            None => drop(keys.remove(slot, key.as_bytes())),
        }
    }

    fn hash(&mut self, key: &str, fields: &[Vec<u8>]) {
        let mut hash = Hash::new();
        fields
            .chunks(2)
            .for_each(|pair| _ = hash.set(&pair[0], &pair[1], Expiry::Keep, 0, &Limits::default()));
        self.put(key, Some(hash.into()), None);
    }

    fn json(&mut self, key: &str, text: &str, expires_ms: Option<u64>) {
        self.put(key, Some(Json::from(json::Node::parse(text.as_bytes()).unwrap()).into()), expires_ms);
    }

    /// Also builds the graphs if it `is_thorough`.
    fn settle(&mut self, is_thorough: bool) {
        for (keys, indexes) in &mut self.cores {
            indexes.catch_up(keys, self.now_ms);
            while indexes.scan(b"i", keys, self.now_ms) {}
            indexes.begin_work(true);
            while is_thorough && indexes.work(keys, self.now_ms, true) {}
        }
    }

    fn view(&self, core: usize) -> View<'_> {
        let ((keys, indexes), now_ms) = (&self.cores[core], self.now_ms);
        View {
            indexes,
            index: indexes.get(b"i").unwrap(),
            keys,
            slots: base::SLOT_COUNT / self.cores.len(),
            now_ms,
            filter: None,
            is_restricted: false,
        }
    }

    /// Runs a search one step at a time, and `between` after each.
    fn run(&mut self, command: &[Vec<u8>], mut between: impl FnMut(&mut Process)) -> Result<String> {
        self.settle(false);
        let definition = self.cores[0].1.get(b"i").unwrap().definition().clone();
        let mut task = Task::parse(&definition, &Vec::from_iter(command.iter().map(Vec::as_slice)), 0)?;
        task.share();
        let mut parts = Vec::from_iter(self.cores.iter().map(|_| Work::default()));
        let (mut order, mut collector) =
            (Order { step: task.first_step(), ..Order::default() }, Collector::new(&task));
        let mut results = loop {
            match collector.work(&task, &definition, &mut || false)? {
                Collected::All(results) => break results,
                Collected::Paused => continue,
                Collected::NeedsRound => {}
            }
            let (mut reports, mut sum) = (vec![None; parts.len()], Report::default());
            while reports.iter().any(Option::is_none) {
                for (core, report) in reports.iter_mut().enumerate().filter(|(_, report)| report.is_none()) {
                    *report = parts[core].run(&task, &mut order.clone(), self.view(core), &mut || false)?;
                }
                between(self);
                self.settle(false);
            }
            reports.into_iter().flatten().for_each(|report| sum.add(report));
            match order.step {
                Step::Count => order = Order { statistics: sum.statistics, ..Order::default() },
                _ => collector.merge.add(sum)?,
            }
        };
        let mut reply = Reply::default();
        while !results.write(&mut reply, &mut || false) {}
        Ok(flat(ParsedReply::of(reply.as_plain().unwrap()).unwrap()))
    }

    fn ask(&mut self, line: &str) -> String {
        self.run(&words(line), |_| ()).unwrap_or_else(|error| error.0)
    }
}

fn shop(cores: usize) -> Process {
    let mut shop =
        Process::new(cores, "SCHEMA t TEXT WEIGHT 2 u TEXT NOSTEM g TAG INDEXMISSING n NUMERIC p GEO");
    shop.hash("a", &words("t Running·with·the·red·dogs u apples g Big,·old·one n 1 p 13.4,52.5"));
    shop.hash("b", &words("t A·dog·runs u red·apple·pie g small n 2.5 p 2.35,48.85"));
    shop.hash("c", &words("t e\\-mail·Äpfel·dog·dog n -3"));
    shop.hash("bad", &words("t dog n many"));
    shop
}

#[test]
fn queries_find_their_documents() {
    let mut shop = shop(2);
    for (query, keys) in [
        ("run", "2 a b"),
        ("\"runs\"", "1 b"),
        ("@u:apple", "1 b"),
        ("\"running·with·red\"", "1 a"),
        ("\"dogs·red\"", "0"),
        ("(dogs·running)=>{$slop:1}", "2 a b"),
        ("(running·dogs)=>{$slop:1;$inorder:true}", "1 a"),
        ("app*·-pie", "1 a"),
        ("*nin*|%pye%", "2 a b"),
        ("w'r?n*g'", "1 a"),
        ("e\\-mail·äpfel", "1 c"),
        ("the", "0"),
        ("@g:{old·one|SMALL}", "2 a b"),
        ("ismissing(@g)", "1 c"),
        ("@n:[(1·+inf]|@n<0", "2 b c"),
        ("@p:[13·52·100·km]", "1 a"),
        ("-@n:[1]·dog", "2 b c"),
    ] {
        let found = shop.ask(&format!("FT.SEARCH i {query} NOCONTENT DIALECT 2"));
        let mut parts = Vec::from_iter(found.split(' '));
        parts.sort_unstable();
        assert_eq!(parts.join(" "), keys, "{query}");
    }
    assert_eq!(shop.ask("FT.SEARCH i running NOCONTENT LANGUAGE german"), "1 a");
    assert_eq!(shop.ask("FT.SEARCH i -@n:[1·1]·dogs NOCONTENT SORTBY n DESC"), "2 b c");
    assert_eq!(
        shop.ask("FT.SEARCH i @g:{big}·@g:{small}|@n:[1·1] NOCONTENT"),
        "1 a",
        "in dialect 1, | binds first"
    );
}

#[test]
fn scores_do_not_depend_on_the_cores() {
    let line = "FT.SEARCH i dog|red NOCONTENT WITHSCORES";
    let on_one = shop(1).ask(line);
    assert_eq!([shop(2).ask(line), shop(5).ask(line)], [on_one.clone(), on_one]);
    // Three documents of 4, 5 and 4 words have the word. In c it counts four times.
    let (rarity, norm) = ((0.5f64 / 3.5).ln_1p(), 1.2 * (0.25 + 0.75 * 4.0 * 3.0 / 13.0));
    let best = shop(3).ask("FT.SEARCH i dog NOCONTENT WITHSCORES LIMIT 0 1");
    let score: f64 = best.strip_prefix("3 c ").unwrap().parse().unwrap();
    assert!((score - rarity * 4.0 * 2.2 / (4.0 + norm)).abs() < 1e-9, "{best}");
}

#[test]
fn steps_of_an_aggregation() {
    let mut shop = shop(3);
    for (steps, reply) in [
        ("APPLY @n*2+1 AS x FILTER @x>0 SORTBY 2 @x DESC", "2 n 2.5 x 6 n 1 x 3"),
        (
            "GROUPBY 0 REDUCE AVG 1 @n AS a REDUCE MAX 1 @n AS m REDUCE COUNT 0",
            "1 a 0.166666666667 m 2.5 __generated_aliascount 3",
        ),
        (
            "FILTER exists(@g) APPLY split(upper(@g)) AS g GROUPBY 1 @g SORTBY 1 @g LIMIT 1 2",
            "3 g OLD ONE g SMALL",
        ),
        ("LOAD 1 @__key GROUPBY 0 REDUCE FIRST_VALUE 4 @__key BY @n DESC AS k", "1 k b"),
        ("GROUPBY 0 REDUCE COUNT 0 AS c FILTER @n>1", "Property `n` not loaded nor in pipeline"),
        (
            "GROUPBY 0 REDUCE AVG 1 @g AS a REDUCE MIN 1 @g AS m REDUCE QUANTILE 2 @g 0.5 AS q",
            "1 a 0 m 0 q 0",
        ),
        ("GROUPBY 0 REDUCE QUANTILE 2 @n 0.5 AS q REDUCE COUNT_DISTINCT 1 @n AS d", "1 q 1 d 3"),
        ("WITHOUTCOUNT", "ERR WITHOUTCOUNT is not supported"),
    ] {
        assert_eq!(shop.ask(&format!("FT.AGGREGATE i * {steps}")), reply);
    }
}

#[test]
fn an_index_equals_a_scan_while_keys_change_expire_and_move() {
    for seed in 0..20 {
        let (random, mut model) = (&mut Random::new(seed), BTreeMap::new());
        let mut process = Process::new(2, "ON JSON SCHEMA $.g[*] AS g TAG $.n AS n NUMERIC");
        for _ in 0..1500 {
            let (key, tag, number) = (format!("k{}", random.below(300)), random.below(4), random.below(100));
            let expires_ms = (random.below(4) == 0).then(|| process.now_ms + random.below(200));
            process.now_ms += 1;
            match random.below(20) {
                0 => drop((process.put(&key, None, None), model.remove(&key))),
                1 => drop((process.put(&key, Some(Value::Int(1)), None), model.remove(&key))),
                2 => {
                    let slot = key_slot(key.as_bytes());
                    let table = process.cores[slot.index() % 2].0.take_slot(slot);
                    process.settle(false);
                    process.cores[slot.index() % 2].0.put_slot(slot, table);
                }
                3 => {
                    let is_wanted = |(_, (own, value, until)): &(_, &(u64, u64, Option<u64>))| {
                        *own != tag && *value >= number && until.is_none_or(|until| until > process.now_ms)
                    };
                    let keys =
                        Vec::from_iter(model.iter().filter(is_wanted).map(|(key, _)| format!(" {key}")));
                    let line =
                        format!("FT.SEARCH i @n>={number}·-@g:{{t{tag}}} NOCONTENT LIMIT 0 999 DIALECT 2");
                    assert_eq!(process.ask(&line), format!("{}{}", keys.len(), keys.concat()), "seed {seed}");
                }
                _ => {
                    process.json(&key, &format!(r#"{{"g":["t{tag}","all"],"n":{number}}}"#), expires_ms);
                    model.insert(key, (tag, number, expires_ms));
                }
            }
        }
    }
}

#[test]
fn a_search_that_pauses_sees_each_key_once_and_only_if_it_matches() {
    let (random, mut process) = (&mut Random::new(1), Process::new(2, "SCHEMA g TAG"));
    (0..2000).for_each(|at| process.hash(&format!("{}{at}", ["still", "busy"][at % 2]), &words("g red")));
    let change = |process: &mut Process| {
        for key in (0..100).map(|_| format!("busy{}", 1 + 2 * random.below(1000))) {
            process.put(&key, None, None);
            process.settle(false);
            process.hash(&key, &words(if key.len() % 2 == 0 { "g red" } else { "g blue" }));
        }
    };
    let reply = process.run(&words("FT.SEARCH i @g:{red} LIMIT 0 9999"), change).unwrap();
    let keys = Vec::from_iter(reply.split(' ').skip(1).step_by(3));
    assert!(!reply.contains("blue") && keys.is_sorted_by(|one, other| one < other));
    assert_eq!(keys.iter().filter(|key| key.starts_with("still")).count(), 1000);
}

/// The share of the 10 nearest that searches find, after a third of the vectors was replaced several times.
fn recall(schema: &str, offset: f32, distance: fn(&[f32], &[f32]) -> f64) -> f64 {
    let (random, mut process) =
        (&mut Random::new(7), Process::new(1, &format!("SCHEMA v VECTOR {schema} TYPE FLOAT32 DIM 12")));
    let draw = |random: &mut Random| Vec::from_iter((0..12).map(|_| offset + random.next_f64() as f32 - 0.5));
    let bytes = |vector: &[f32]| Vec::from_iter(vector.iter().flat_map(|element| element.to_le_bytes()));
    let mut model = BTreeMap::new();
    for round in 0..6000 {
        let (key, vector) =
            (format!("k{}", if round < 3000 { round } else { random.below(1000) }), draw(random));
        process.hash(&key, &[b"v".to_vec(), bytes(&vector)]);
        model.insert(key, vector);
        process.settle(round < 5950);
    }
    let found = (0..40).map(|_| {
        let (target, mut all) = (draw(random), Vec::from_iter(&model));
        all.sort_by_cached_key(|(_, vector)| (distance(vector, &target) * 1e9) as i64);
        let command =
            [words("FT.SEARCH i *=>[KNN·10·@v·$q] NOCONTENT DIALECT 2 PARAMS 2 q"), vec![bytes(&target)]]
                .concat();
        let reply = process.run(&command, |_| ()).unwrap();
        all[..10].iter().filter(|(key, _)| reply.split(' ').any(|word| word == *key)).count()
    });
    found.sum::<usize>() as f64 / 400.0
}

#[test]
fn flat_is_exact_and_a_graph_nearly_so_after_changes() {
    fn sum(one: &[f32], other: &[f32], term: fn(f64, f64) -> f64) -> f64 {
        one.iter().zip(other).map(|(one, other)| term((*one).into(), (*other).into())).sum()
    }
    let l2 = |one: &[f32], other: &[f32]| sum(one, other, |one, other| (one - other).powi(2));
    let product = |one: &[f32], other: &[f32]| -sum(one, other, |one, other| one * other);
    let cosine = |one: &[f32], other: &[f32]| {
        -sum(one, other, |one, other| one * other) / sum(one, one, |one, _| one * one).sqrt()
    };
    // With the offset, 16 bits cannot tell the vectors apart.
    assert_eq!(recall("FLAT 6 DISTANCE_METRIC L2", 5000.0, l2), 1.0);
    assert_eq!(recall("FLAT 6 DISTANCE_METRIC IP", 0.0, product), 1.0);
    assert_eq!(recall("FLAT 6 DISTANCE_METRIC COSINE", 0.0, cosine), 1.0);
    let of_graph = recall("HNSW 12 M 8 EF_CONSTRUCTION 50 EF_RUNTIME 40 DISTANCE_METRIC L2", 0.0, l2);
    assert!(of_graph > 0.95, "{of_graph}");
}

#[test]
fn many_copies_of_a_vector_do_not_hide_the_others() {
    for (metric, copy) in [("L2", 0.0), ("L2", 0.1), ("COSINE", 0.0), ("COSINE", 0.1)] {
        let schema = format!("SCHEMA v VECTOR HNSW 6 TYPE FLOAT32 DIM 96 DISTANCE_METRIC {metric}");
        let (random, mut process) = (&mut Random::new(3), Process::new(1, &schema));
        let vectors = Vec::from_iter((0..2400).map(|at| {
            let elements = (0..96).map(|_| if at % 2 == 0 { copy } else { random.next_f64() as f32 - 0.5 });
            Vec::from_iter(elements.flat_map(f32::to_le_bytes))
        }));
        for (at, vector) in vectors.iter().enumerate() {
            process.hash(&format!("k{at}"), &[b"v".to_vec(), vector.clone()]);
        }
        process.settle(true);
        let mut nearest = |count: usize, at: usize| {
            let line =
                format!("FT.SEARCH i *=>[KNN·{count}·@v·$q] NOCONTENT LIMIT 0 99 DIALECT 2 PARAMS 2 q");
            process.run(&[words(&line), vec![vectors[at].clone()]].concat(), |_| ()).unwrap()
        };
        let found = (1..2400).step_by(24).filter(|at| nearest(1, *at) == format!("1 k{at}")).count();
        assert!(found >= 75, "{metric} {copy}: {found} of 100");
        let is_copy = |key: &str| key.ends_with(['0', '2', '4', '6', '8']);
        assert!(
            (metric, copy) == ("COSINE", 0.0)
                || nearest(20, 0).split(' ').filter(|key| is_copy(key)).count() == 21
        );
    }
}

#[test]
fn any_text_is_a_query_or_an_error() {
    let pieces = "dog·red·the·(·)·|·-·~·*·%·\"·'·w'·\\·@t:·@g:{·}·@n:[·]·@n>·1·.5·inf·$p·=>·{$slop:1}·[KNN ·ismissing(@g)·é· ·@·+·,·split(·@n·^";
    let (pieces, random, mut shop, mut answered) =
        (Vec::from_iter(pieces.split('·')), &mut Random::new(1), shop(1), 0);
    for round in 0..60_000 {
        let text = String::from_iter(
            (0..random.below(8)).map(|_| pieces[random.below(pieces.len() as u64) as usize]),
        );
        let (mut command, at) = match round % 3 {
            0 => (words("FT.AGGREGATE i * APPLY ? AS x"), 4),
            dialect => (words(&format!("FT.SEARCH i ? PARAMS 2 p 1 DIALECT {dialect}")), 2),
        };
        command[at] = text.into_bytes();
        answered += usize::from(shop.run(&command, |_| ()).is_ok());
    }
    assert!(answered > 3000, "{answered}");
    for deep in ["(", "-", "@t:", "~"].map(|piece| piece.repeat(100_000)) {
        assert!(shop.ask(&format!("FT.SEARCH i {deep}")).contains("nested"));
    }
    assert!(shop.ask(&format!("FT.AGGREGATE i * FILTER {}", "(".repeat(100_000))).contains("nested"));
}

#[test]
fn a_long_query_does_little_before_its_first_pause() {
    let mut process = Process::new(1, "SCHEMA t TEXT n NUMERIC");
    (0..100).for_each(|n| process.hash(&format!("k{n}"), &words(&format!("t dog·w{n} n {n}"))));
    let joined = |count: usize, between: &str, part: fn(usize) -> String| {
        format!("FT.SEARCH i {} LIMIT 0 0 DIALECT 2", Vec::from_iter((0..count).map(part)).join(between))
    };
    for (line, total) in [
        (joined(100_000, "·", |_| "dog".into()), "100"),
        (joined(2000, "·", |n| format!("@n:[{}·100]", n / 40)), "51"),
        (joined(2000, "|", |n| format!("@n:[{}·60]", 60 - n / 40)), "50"),
        (joined(2000, "·", |n| format!("-(w{}|x{n})", n / 40)), "50"),
    ] {
        let mut pauses = 0;
        assert_eq!(process.run(&words(&line), |_| pauses += 1).unwrap(), total);
        assert!(pauses >= 50, "{pauses} pauses in {line:.40}");
    }
    assert!(process.ask(&joined(1025, "|", |n| format!("*w{n}"))).ends_with("more than 1024 patterns"));
}
