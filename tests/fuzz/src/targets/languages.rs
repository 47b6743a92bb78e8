//! JSON paths, search queries and the steps of FT.AGGREGATE: parsing and running them stays within their budgets.

use json::{Budget, Node, Path};
use resp::Reply;
use search::{Error, Indexes, Job, Request, Results, Scope};
use store::Keyspace;
use store::types::Json;

use super::Target;
use crate::{answer, memory};

/// The budgets for parsing and running, with the spare capacity of vectors, in bytes.
const MEMORY_MAX: usize = 96 << 20;
const MAXMEMORY: usize = 8 << 20;

const DOCUMENT: &[u8] = br#"{"t":"red dogs run","g":["a","b c"],"n":2,"p":"1,2","v":[1,2],"r":"(a|b){9}","d":[[[{"d":[1,true,null]}]]]}"#;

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
            "APPLY\nsplit(@t,' ')\nAS\nw\nGROUPBY\n2\n@w\n@w\nREDUCE\nTOLIST\n1\n@w\nREDUCE\nQUANTILE\n2\n@n\n0.5",
        ])
    },
    run: |input| search("FT.AGGREGATE\ni\n*\n", input),
    brief_runs: 2_000,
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

fn indexed_keys() -> (Keyspace, Indexes) {
    let (mut keys, mut indexes) = <(Keyspace, Indexes)>::default();
    for key in [b"a", b"b"] {
        drop(keys.set(base::key_slot(key), key, Json::from(document()).into(), None));
    }
    indexes.define(&Vec::from_iter(SCHEMA.split(' '))).expect("it is valid");
    indexes.catch_up(&mut keys, 0);
    while indexes.scan(b"i", &keys, 0) {}
    (keys, indexes)
}

fn search(start: &str, input: &[u8]) -> u64 {
    thread_local! {
        // It is never freed: the allocator of the keys may end first.
        static DATA: &'static (Keyspace, Indexes) = Box::leak(Box::new(indexed_keys()));
    }
    let (keys, indexes) = DATA.with(|data| *data);
    let (index, text) = (
        indexes.get(b"i").expect("it is defined"),
        [start.as_bytes(), input, b"\nPARAMS\n2\np\nab"].concat(),
    );
    let run = || {
        let request = &Request::parse(
            index.definition(),
            &Vec::from_iter(text.split(|byte| *byte == b'\n')),
            MAXMEMORY,
        )?;
        let scope = Scope { request, index, keys, now_ms: 0, may_read: None };
        let ((mut job, statistics), mut results, mut reply) =
            (Job::begin(scope)?, Results::new(request), Reply::default());
        while !results.work(request, job.is_done(), &mut || true)? {
            job.run(scope, &statistics, &mut || true)?;
            results.take_from(&mut job);
        }
        results.write(request, &mut reply);
        Ok((reply.len().ilog2(), input.len().checked_ilog2()))
    };
    answer(memory::capped(MEMORY_MAX, run).map_err(|Error(text)| String::from_iter(text.chars().take(9))))
}
