//! Compares jobs with a plain scan of the documents, while these change between the steps. `SEEDS=200` makes a long run.

use std::collections::BTreeMap;

use base::{Random, key_slot};
use store::Keyspace;
use store::types::Json;

use super::{Job, Scope, Statistics};
use crate::query::{Node, Pattern, Word};
use crate::request::Scorer;
use crate::text::{Language, STEMMED_MIN};
use crate::{Indexes, Request, View};

const SCHEMA: &str =
    "ON JSON STOPWORDS 0 SCHEMA $.t AS t TEXT WEIGHT 2 $.u AS u TEXT NOSTEM $.g AS g TAG $.n AS n NUMERIC";

/// For each of the first three fields its texts, as words with their stems.
struct Model {
    fields: [Vec<Vec<(String, String)>>; 3],
    number: u64,
}

#[derive(Default)]
struct Core {
    keys: Keyspace,
    indexes: Indexes,
}

impl Core {
    fn define(&mut self, line: &str) {
        self.indexes.define(&Vec::from_iter(line.split(' '))).unwrap();
    }

    fn put(&mut self, key: &str, text: Option<String>) {
        let (slot, key) = (key_slot(key.as_bytes()), key.as_bytes());
        match text.map(|text| Json::from(json::Node::parse(text.as_bytes()).unwrap())) {
            Some(json) => drop(self.keys.set(slot, key, json.into(), None)),
            None => drop(self.keys.remove(slot, key)),
        }
    }

    /// Returns the number of steps.
    fn settle(&mut self, name: &str) -> usize {
        self.indexes.catch_up(&mut self.keys, 0);
        (0..).take_while(|_| self.indexes.scan(name.as_bytes(), &self.keys, 0)).count()
    }

    fn request(&self, query: &str, options: &str) -> Request {
        let words =
            ["FT.SEARCH", "i", query, "DIALECT", "2", "NOCONTENT"].into_iter().chain(options.split(' '));
        let definition = self.indexes.get(b"i").unwrap().definition();
        Request::parse(definition, &Vec::from_iter(words.map(str::as_bytes)), 0).unwrap()
    }

    fn scope<'a>(&'a self, request: &'a Request) -> Scope<'a> {
        let view = View {
            indexes: &self.indexes,
            index: self.indexes.get(b"i").unwrap(),
            keys: &self.keys,
            slots: base::SLOT_COUNT,
            now_ms: 0,
            filter: None,
            is_restricted: false,
        };
        Scope { request, view }
    }

    /// Does one step. Returns whether the job is done.
    fn step(&self, request: &Request, job: &mut Job, statistics: &mut Option<Statistics>) -> bool {
        match statistics {
            Some(statistics) => job.run(self.scope(request), statistics, &mut || false).unwrap(),
            None => *statistics = job.prepare(self.scope(request), &mut || false).unwrap(),
        }
        job.is_done()
    }

    /// The number of steps of a search.
    fn steps(&mut self, query: &str, mut between: impl FnMut(&mut Core)) -> usize {
        self.settle("i");
        let request = self.request(query, "WITHSCORES");
        let (mut job, mut statistics, mut steps) = (Job::new(self.scope(&request)), None, 1);
        while !self.step(&request, &mut job, &mut statistics) {
            between(self);
            self.settle("i");
            steps += 1;
        }
        steps
    }
}

fn pick<'a>(random: &mut Random, all: &[&'a str]) -> &'a str {
    all[random.below(all.len() as u64) as usize]
}

fn some<T>(random: &mut Random, most: u64, mut make: impl FnMut(&mut Random) -> T) -> Vec<T> {
    (0..=random.below(most)).map(|_| make(random)).collect()
}

fn word(random: &mut Random) -> String {
    match random.below(3) {
        0 => some(random, 5, |random| pick(random, &["a", "b", "k", "é", "語"])).concat(),
        _ => [pick(random, &["walk", "talk", "bak"]), pick(random, &["", "", "s", "ing"])].concat(),
    }
}

fn query(random: &mut Random, depth: u64) -> String {
    let (one, number) = (word(random), random.below(100));
    let mut children = |most, between| some(random, most, |random| query(random, depth - 1)).join(between);
    match number % if depth == 0 { 11 } else { 25 } {
        0 | 1 => one,
        2 => format!("@{}:{one}", pick(random, &["t", "u"])),
        3 => format!("\"{one} {}\"", some(random, 2, word).join(" ")),
        4 => pick(random, &["_*", "*_", "*_*", "w'?_*'", "w'a*_'"]).replace('_', &one),
        5 | 6 => pick(random, &["%_%", "%%_%%", "%%%_%%%"]).replace('_', &one),
        7 => format!("@g:{{{one}*|{}}}", word(random)),
        8 => format!("@n:[{number} {}]", random.below(150)),
        9 | 10 => {
            let others = pick(random, &["talk", "b*", "walks *k"]);
            format!("({one} {others})=>{{$slop:{};$inorder:{}}}", random.below(4), number % 2 == 0)
        }
        11..=15 => format!("({})", children(3, " ")),
        16..=20 => format!("({})", children(4, "|")),
        21 | 22 => format!("-({})", children(1, "")),
        23 => format!("~({})", children(1, "")),
        _ => format!("({})=>{{$weight:3}}", children(1, "")),
    }
}

fn is_wild(pattern: &[char], text: &[char]) -> bool {
    match pattern {
        [] => text.is_empty(),
        ['*', rest @ ..] => (0..=text.len()).any(|at| is_wild(rest, &text[at..])),
        [first, rest @ ..] => {
            text.first().is_some_and(|own| [*own, '?'].contains(first) && is_wild(rest, &text[1..]))
        }
    }
}

/// How much a word of a document counts for one of the query.
fn share(word: &Word, field: usize, (text, own_stem): &(String, String)) -> f64 {
    let wanted = str::from_utf8(word.pattern.text()).unwrap();
    f64::from(match &word.pattern {
        Pattern::Stemmed(_, stem) if field == 0 && text != wanted => {
            return 0.5 * f64::from([text, own_stem].iter().any(|own| own.as_bytes() == &stem[..]));
        }
        Pattern::Exact(_) | Pattern::Stemmed(..) => text == wanted,
        Pattern::Prefix(_) => text.starts_with(wanted),
        Pattern::Suffix(_) => text.ends_with(wanted),
        Pattern::Infix(_) => text.contains(wanted),
        Pattern::Wildcard(_) => is_wild(&Vec::from_iter(wanted.chars()), &Vec::from_iter(text.chars())),
        Pattern::Fuzzy(_, most) => strsim::levenshtein(wanted, text) <= *most,
    })
}

impl Model {
    fn new(random: &mut Random) -> Model {
        let with_stem = |random: &mut Random| match word(random) {
            word if word.len() < STEMMED_MIN => (word.clone(), word),
            word => {
                (word.clone(), String::from_utf8(Language::ENGLISH.stem(word.as_bytes()).to_vec()).unwrap())
            }
        };
        let length = if random.below(100) == 0 { 300 } else { 5 };
        let fields = [length, 3, 1].map(|most| some(random, 2, |random| some(random, most, with_stem)));
        Model { fields, number: random.below(100) }
    }

    fn json(&self) -> String {
        let text =
            |words: &Vec<(String, String)>| Vec::from_iter(words.iter().map(|word| &word.0[..])).join(" ");
        let [t, u, g] = self.fields.each_ref().map(|texts| Vec::from_iter(texts.iter().map(text)));
        format!(r#"{{"t":{t:?},"u":{u:?},"g":{g:?},"n":{}}}"#, self.number)
    }

    fn length(&self) -> u64 {
        self.fields[..2].iter().flatten().flatten().count() as u64
    }

    fn frequency(&self, word: &Word) -> f64 {
        let count = |field: usize| {
            self.fields[field].iter().flatten().map(|own| share(word, field, own)).sum::<f64>()
        };
        word.fields.iter().map(|field| [2.0, 1.0, 1.0][*field] * count(*field)).sum()
    }

    fn score(&self, request: &Request, statistics: &Statistics, node: &Node) -> Option<f64> {
        let (of, all) = (|child: &Node| self.score(request, statistics, child), &request.query.words);
        let takes_best = request.scorer == Some(Scorer::DisMax);
        match node {
            Node::And(children) => children.iter().map(of).sum(),
            Node::Or(children) if takes_best => children.iter().filter_map(of).reduce(f64::max),
            Node::Or(children) => children.iter().filter_map(of).reduce(|one, other| one + other),
            Node::Not(child) => of(child).is_none().then_some(0.0),
            Node::Optional(child) => of(child).or(Some(0.0)),
            Node::Weighted(weight, child) => Some(weight * of(child)?),
            Node::Range(_, range) => range.contains(&(self.number as f64)).then_some(0.0),
            Node::Word(at) => {
                let count = Some(self.frequency(&all[*at])).filter(|count| *count > 0.0)?;
                let documents = statistics.documents as f64;
                let having = (statistics.having[*at] as f64).clamp(1.0, documents);
                let norm = 0.3 + 0.9 * self.length() as f64 * documents / statistics.words as f64;
                let bm25 = ((documents + 1.0) / (having + 0.5)).ln() * count * 2.2 / (count + norm);
                Some(f64::from(all[*at].is_text) * if takes_best { count } else { bm25 })
            }
            Node::Phrase { words, slop, in_order } => {
                let is_in = |field: usize, part: &[(String, String)]| {
                    let mut rest = part.iter();
                    words.iter().all(|at| {
                        let is_it = |own| share(&all[*at], field, own) > 0.0;
                        if *in_order { rest.any(is_it) } else { part.iter().any(is_it) }
                    })
                };
                let mut texts =
                    (0..2).flat_map(|field| self.fields[field].iter().map(move |text| (field, text)));
                texts.find(|(field, text)| {
                    text.windows(text.len().min(words.len() + slop)).any(|part| is_in(*field, part))
                })?;
                words.iter().map(|at| of(&Node::Word(*at))).sum()
            }
            _ => unreachable!("no query has it"),
        }
    }
}

/// For each key, all its states since the searches began.
type History = BTreeMap<String, Vec<Option<Model>>>;

fn check(request: &Request, job: &mut Job, statistics: &Statistics, history: &History, context: &str) {
    let found = BTreeMap::from_iter(job.take_hits().into_iter().map(|hit| (hit.key, hit.score)));
    assert_eq!(found.len() as u64, job.total, "{context}");
    for (key, states) in history {
        // Without words, all scores are 1.
        let own =
            found.get(key.as_bytes()).map_or(-1.0, |score| score - f64::from(!request.query.has_scores()));
        let mut scores =
            states.iter().map(|state| state.as_ref()?.score(request, statistics, &request.query.root));
        assert!(scores.any(|score| (score.unwrap_or(-1.0) - own).abs() < 1e-9), "{context}: {key} has {own}");
    }
    if history.values().all(|states| states.len() == 1) {
        let docs = || history.values().flatten().flatten();
        assert_eq!(statistics.words, docs().map(Model::length).sum::<u64>(), "{context}");
        for (word, having) in request.query.words.iter().zip(&statistics.having).filter(|pair| pair.0.is_text)
        {
            assert_eq!(docs().filter(|doc| doc.frequency(word) > 0.0).count() as u64, *having, "{context}");
        }
    }
}

#[test]
fn interleaved_jobs_agree_with_a_scan_while_documents_change() {
    for seed in 0..std::env::var("SEEDS").map_or(2, |count| count.parse().unwrap()) {
        let (random, mut core, mut history) = (&mut Random::new(seed), Core::default(), History::new());
        core.define(&format!("FT.CREATE i {SCHEMA}"));
        // The index grows and shrinks in turn.
        for (round, kept_percent) in [90, 90, 90, 10, 10, 10, 10, 60].into_iter().enumerate() {
            let change = |random: &mut Random, core: &mut Core, history: &mut History| {
                let key = format!("k{}", random.below(300));
                let model = (random.below(100) < kept_percent).then(|| Model::new(random));
                core.put(&key, model.as_ref().map(Model::json));
                core.settle("i");
                history.entry(key).or_insert_with(|| vec![None]).push(model);
            };
            (0..200).for_each(|_| change(random, &mut core, &mut history));
            history.values_mut().for_each(|states| drop(states.drain(..states.len() - 1)));
            let mut searches = Vec::from_iter((0..10).map(|at| {
                let (text, scorer) = (query(random, at % 4), pick(random, &["BM25", "BM25", "DISMAX"]));
                let request = core.request(&text, &format!("WITHSCORES LIMIT 0 999 SCORER {scorer}"));
                (Job::new(core.scope(&request)), request, None, text)
            }));
            while !searches.is_empty() {
                searches.retain_mut(|(job, request, statistics, text)| {
                    if core.step(request, job, statistics) {
                        check(
                            request,
                            job,
                            statistics.as_ref().unwrap(),
                            &history,
                            &format!("seed {seed}: {text}"),
                        );
                    }
                    !job.is_done()
                });
                (0..round % 3).for_each(|_| change(random, &mut core, &mut history));
            }
        }
        history.keys().for_each(|key| core.put(key, None));
        core.settle("i");
        assert!((0..3).all(|field| core.indexes.get(b"i").unwrap().terms(field).unwrap().count() == 0));
    }
}

#[test]
fn steps_follow_the_matches_and_are_not_repeated_after_a_write() {
    let mut core = Core::default();
    core.define(&format!("FT.CREATE i {SCHEMA}"));
    (0..1000).for_each(|at| core.put(&format!("k{at}"), Some(format!(r#"{{"t":"w{at}x","g":"{at}"}}"#))));
    let quiet = core.steps("*x", |_| ());
    let busy = core.steps("*x", |core| core.put("k0", Some(r#"{"t":"w0x"}"#.into())));
    assert!(quiet > 100 && busy < quiet + 10, "{quiet} and {busy} steps");
    let [few, many] = [100, 1000].map(|count| {
        core.steps(&Vec::from_iter((0..count).map(|at| format!("(w{at}x @g:{{{at}}})"))).join("|"), |_| ())
    });
    assert!(many < 15 * few, "{few} and {many} steps");
}

#[test]
fn many_indexes_share_one_pass_over_the_keys() {
    let mut core = Core::default();
    (0..1000).for_each(|at| core.put(&format!("t{at}"), Some("{}".into())));
    (0..100).for_each(|at| core.define(&format!("FT.CREATE {at} PREFIX 2 t{at} t{at}0 {SCHEMA}")));
    let steps: usize = (0..100).map(|at| core.settle(&at.to_string())).sum();
    assert!(steps < 5000, "{steps}");
    core.define(&format!("FT.CREATE i {SCHEMA}"));
    core.define("FT.DROPINDEX 12");
    core.put("t12x", Some("{}".into()));
    assert_eq!(core.settle("1"), 0, "it does not wait for the new index");
    core.settle("i");
    let counts = ["0", "1", "13", "i"].map(|name| core.indexes.get(name.as_bytes()).unwrap().all.len());
    assert_eq!(counts, [1, 112, 11, 1001]);
}
