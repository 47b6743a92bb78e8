//! JSON paths, search queries and the steps of FT.AGGREGATE: parsing and running them stays within their budgets.

use json::{Budget, Node, Path};
use resp::Reply;
use search::{
    Collected, Collector, Definition, Error, Fusion, Indexes, Merge, Order, Outcome, PackedRows, Question,
    Report, Results, Step, Task, View, Wire, Work,
};
use store::Keyspace;
use store::types::Json;

use super::Target;
use crate::{answer, memory};

/// The budgets for parsing and running, with the spare capacity of vectors, in bytes.
const MEMORY_MAX: usize = 96 << 20;
const MAXMEMORY: usize = 8 << 20;

const DOCUMENT: &[u8] = br#"{"t":"red dogs run","g":["a","b c"],"n":2,"p":"1,2","v":[1,2],"r":"(a|b){9}","d":[[[{"d":[1,true,null]}]]]}"#;

const PARAMETERS: &[u8] = b"\nPARAMS\n2\np\nab";

const SCHEMA: &str = "FT.CREATE i ON JSON SCHEMA $.t AS t TEXT $.g AS g TAG INDEXMISSING $.n AS n NUMERIC $.p AS p GEO \
                      $.v AS v VECTOR FLAT 6 TYPE INT8 DIM 2 DISTANCE_METRIC L2";

pub(super) const PATH: Target = Target {
    name: "json-path",
    about: "JSON paths, with filters and regular expressions",
    words: &[
        "..*",
        "[*]",
        "[0,0,0,0]",
        ",0",
        "[?",
        "]",
        "@",
        "$",
        "||",
        "&&",
        "!",
        "=~",
        "(a)",
        "{500}",
        "'",
        "\\u",
    ],
    seeds: || {
        texts(&[
            "$..*..*",
            ".d[0,0,-1][0:2:1]['d','t']",
            "$..[?(@.d[0]>=1&&!@.x||$..*)]",
            "$.g[?@=~'((a{5}){5}|b)+'||@=~$.r]",
        ])
    },
    run: |input| memory::capped(MEMORY_MAX, || follow(input)),
    brief_runs: 2_000,
};

pub(super) const QUERY: Target = Target {
    name: "query",
    about: "queries and options of FT.SEARCH, with one argument on each line",
    words: &["\n", "@t:", "@g:{", "}", "(", ")", "|", "-", "~", "*", "%", "\"", "w'", "$p", "=>", "..*"],
    seeds: || {
        texts(&[
            "\"red dogs\" -cat|%ran% ~@t:do*\nSLOP\n1\nWITHSCORES\nSORTBY\nn\nLIMIT\n0\n5",
            "@g:{a|$p|w'b*'} @n:[(1 5] @p:[1 2 9 km] -ismissing(@g)\nDIALECT\n3\nRETURN\n2\nt\n$..*",
            "((red run)=>{$weight:2;$slop:1} @v:[VECTOR_RANGE 1e5 $p])=>[KNN 2 @v $p AS d]\nDIALECT\n2",
        ])
    },
    run: |input| search("FT.SEARCH\ni\n", input),
    brief_runs: 2_000,
};

pub(super) const EXPRESSION: Target = Target {
    name: "expression",
    about: "expressions and reducers of FT.AGGREGATE, with one argument on each line",
    words: &[
        "\n",
        "@t",
        "%s",
        ",@t",
        "(",
        ")",
        "split(",
        "upper(",
        "-",
        "^",
        "&&",
        "'",
        "\nAPPLY\nformat('%s%s%s%s',@t,@t,@t,@t)\nAS\nt",
    ],
    seeds: || {
        texts(&[
            "APPLY\nformat('%s,%s%s%s',@t,@t,@t,lower(@t))\nAS\nt\nSORTBY\n2\n@t\nDESC",
            "FILTER\n!(@n%2>1)||contains(substr(@t,1,-2),'d')\nAPPLY\ncase(@n,-sqrt(2^@n),null)",
            "LOAD\n*\nWITHCURSOR\nCOUNT\n1\nMAXIDLE\n5\nDIALECT\n3\nAPPLY\ntimefmt(@n,@t)",
            "APPLY\nsplit(@t,' ')\nAS\nw\nGROUPBY\n2\n@w\n@w\nREDUCE\nTOLIST\n1\n@w\nREDUCE\nQUANTILE\n2\n@n\n0.5",
        ])
    },
    run: |input| search("FT.AGGREGATE\ni\n*\n", input),
    brief_runs: 2_000,
};

pub(super) const PART: Target = Target {
    name: "search-part",
    about: "orders and reports that processes exchange for a search",
    words: &["\0\0\0\0\0\0", "\x03\x01\0\0\0\0\0", "\x01"],
    seeds: || {
        let report = |line: &str, step| {
            let mut order = Order { step, ..Order::default() };
            Work::default().run(&parse(line.as_bytes()).ok()?, &mut order, view(), &mut || true).ok()?
        };
        let order =
            report(PARTED[0], Step::Count).map(|it| Order { statistics: it.statistics, ..Order::default() });
        let question =
            Question { id: base::NodeId::from_random([0; 20]), opening: Some(Default::default()), order };
        let reports =
            PARTED.iter().map(|line| Outcome::Ok(report(line, Step::Find).expect("it is valid")).encode());
        reports.chain([question.encode()]).collect()
    },
    run: |input| memory::capped(MEMORY_MAX, || answer(PARTED.map(|line| take_part(line, input).ok()))),
    brief_runs: 1_000,
};

const PARTED: [&str; 5] = [
    "FT.SEARCH\ni\nred dog\nWITHSCORES",
    "FT.SEARCH\ni\n*=>[KNN 2 @v $p]\nSORTBY\nt\nDIALECT\n2\nPARAMS\n2\np\nab",
    "FT.AGGREGATE\ni\n*\nGROUPBY\n1\n@t\nREDUCE\nSUM\n1\n@n",
    "FT.TAGVALS\ni\ng",
    "FT.INFO\ni",
];

pub(super) const HYBRID: Target = Target {
    name: "hybrid",
    about: "the clauses of FT.HYBRID, with one argument on each line",
    words: &[
        "\n",
        "\nYIELD_SCORE_AS\ns",
        "\nFILTER\n",
        "\nLOAD\n*",
        "@__score",
        "__distance",
        "inf",
        "(",
        ")",
    ],
    seeds: || {
        texts(&[
            "dog\nSCORER\nTFIDF\nVSIM\n@v\n$p\nKNN\n2\nK\n1\nFILTER\n3\n@n:[2]\nPOLICY\nADHOC\nCOMBINE\nRRF\n2\nWINDOW\n2",
            "*\nVSIM\n@v\nab\nRANGE\n2\nRADIUS\n1e5\nCOMBINE\nLINEAR\n2\nBETA\n1\nLOAD\n1\n@t\nSORTBY\n1\n@__score",
        ])
    },
    run: |input| outcome(input, fuse),
    brief_runs: 1_000,
};

pub(super) const FILTER: Target = Target {
    name: "index-filter",
    about: "the FILTER of an index, with dates and places",
    words: &[
        "@t", "@n", "@x", "(", ")", "exists(", "&&", "'", "%", "%s", "%+", "%G%V%u", "%C%y", "%z", "e12", "-",
    ],
    seeds: || {
        texts(&[
            "!exists(@x)&&startswith(@__key,'a')||geodistance(@p,@n,4)>9",
            "year(month(parsetime(timefmt(@n*8e9,'%c %j'),'%c %j')))>parsetime('12 99','%I %y')",
        ])
    },
    run: |input| outcome(input, filter),
    brief_runs: 300,
};

fn texts(texts: &[&str]) -> Vec<Vec<u8>> {
    texts.iter().map(|text| text.as_bytes().to_vec()).collect()
}

fn document() -> Node {
    Node::parse(DOCUMENT).expect("it is valid")
}

fn follow(input: &[u8]) -> u64 {
    let Ok(path) = Path::parse(input, &Budget::for_parsing()) else { return 0 };
    let document = document();
    let Ok((found, _)) = path.select_for_write(document.value(), &Budget::for_running()) else { return 1 };
    let read =
        path.select(document.value(), &Budget::for_running()).expect("a read costs no more than a write");
    assert_eq!(read.len(), found.len());
    for (found, read) in found.iter().zip(read).take(100) {
        let at_place = found.place.iter().try_fold(document.value(), |value, at| value.child(*at as usize));
        assert_eq!(
            at_place.map(json::Value::text),
            Some(read.value.text()),
            "a write changes what a read finds"
        );
    }
    // Inputs with much larger results are kept, so that mutations climb toward the limits.
    answer((found.len().checked_ilog2(), input.len().checked_ilog2()))
}

fn definition(filter: &[u8]) -> Vec<&[u8]> {
    let mut words = Vec::from_iter(SCHEMA.split(' ').map(str::as_bytes));
    words.splice(2..2, [b"FILTER", filter]);
    words
}

fn filter(input: &[u8]) -> Result<u32, Error> {
    Definition::parse_new(&definition(input))?;
    indexed_keys(input);
    Ok(0)
}

fn indexed_keys(filter: &[u8]) -> (Keyspace, Indexes) {
    let (mut keys, mut indexes) = <(Keyspace, Indexes)>::default();
    for key in [b"a", b"b"] {
        drop(keys.set(base::key_slot(key), key, Json::from(document()).into(), None));
    }
    indexes.define(&definition(filter)).expect("it is valid");
    indexes.catch_up(&mut keys, 0);
    while indexes.scan(b"i", &keys, 0) {}
    (keys, indexes)
}

fn view() -> View<'static> {
    thread_local! {
        // It is never freed: the allocator of the keys may end first.
        static DATA: &'static (Keyspace, Indexes) = Box::leak(Box::new(indexed_keys(b"1")));
    }
    let (keys, indexes) = DATA.with(|data| *data);
    let index = indexes.get(b"i").expect("it is defined");
    View { indexes, index, keys, slots: base::SLOT_COUNT, now_ms: 0, filter: None, is_restricted: false }
}

fn parse(lines: &[u8]) -> Result<Task, Error> {
    Task::parse(view().index.definition(), &Vec::from_iter(lines.split(|byte| *byte == b'\n')), MAXMEMORY)
}

/// Runs a part from `order` on, and merges it with the `other` report.
fn collect(task: &Task, mut order: Order, mut other: Report) -> Result<Results, Error> {
    let (mut work, mut collector) = (Work::default(), Collector::new(task));
    loop {
        if let Collected::All(results) = collector.work(task, view().index.definition(), &mut || true)? {
            return Ok(results);
        }
        let Some(mut report) = work.run(task, &mut order, view(), &mut || true)? else { continue };
        if order.step == Step::Count {
            order = Order { statistics: report.statistics, ..Order::default() };
        } else {
            report.add(std::mem::take(&mut other));
            collector.merge.add(report)?;
        }
    }
}

fn find(lines: &[u8]) -> Result<Results, Error> {
    let task = parse(lines)?;
    collect(&task, Order { step: task.first_step(), ..Order::default() }, Report::default())
}

/// Returns the magnitude of the reply.
fn write(mut results: Results) -> u32 {
    let (mut reply, mut rows) = (Reply::default(), PackedRows::default());
    if let Some(paging) = results.paging {
        while rows.pack(&mut results).is_some() {}
        rows.write(&mut (0..paging.count.min(rows.count)), 0, &mut reply, &mut || true);
    } else {
        results.write(&mut reply, &mut || true);
    }
    reply.len().ilog2()
}

fn outcome(input: &[u8], run: impl Fn(&[u8]) -> Result<u32, Error>) -> u64 {
    let size = memory::capped(MEMORY_MAX, || run(input)).map(|size| (size, input.len().checked_ilog2()));
    answer(size.map_err(|Error(text)| String::from_iter(text.chars().take(9))))
}

fn search(start: &str, input: &[u8]) -> u64 {
    outcome(input, |input| find(&[start.as_bytes(), input, PARAMETERS].concat()).map(write))
}

fn fuse(input: &[u8]) -> Result<u32, Error> {
    let (text, mut reply) = ([b"FT.HYBRID\ni\nSEARCH\n", input, PARAMETERS].concat(), Reply::default());
    let (mut fusion, searches) =
        Fusion::parse(&Vec::from_iter(text.split(|byte| *byte == b'\n')), MAXMEMORY)?;
    let mut results =
        searches.iter().map(|words| find(&words.join(&b'\n'))).collect::<Result<Vec<_>, _>>()?;
    while !fusion.write(&mut results, 0.0, &mut reply, &mut || false)? {}
    Ok(reply.len().ilog2())
}

/// Reads `input` both as an order and as a report.
fn take_part(line: &str, input: &[u8]) -> Result<u32, Error> {
    let (task, order) =
        (parse(line.as_bytes())?, Question::decode(input).and_then(|question| question.order));
    let (mut report, mut merge) =
        (Outcome::decode(input).and_then(Result::ok).unwrap_or_default(), Merge::new(&task));
    report.miscounted_slot();
    merge.add(report.clone()).and_then(|()| merge.report())?;
    collect(&task, order.unwrap_or_default(), report).map(write)
}
