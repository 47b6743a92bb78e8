#!/usr/bin/env python3
"""Sends the same random documents, JSON commands and queries to Ringmaster and to the modules of Redis Stack.

It prints the commands whose replies differ. Searches must find the same keys, and in the same order where SORTBY or KNN
defines one. They use each dialect, RESP2 and RESP3, and parameters wherever a query can have one.
Two errors count as the same. The commands avoid the differences that node/docs/search.md lists.
The exit status is 1 if there is a difference.
"""

import json
import random
import struct
import sys
from typing import Any

import servers
from servers import Client, Error

WORDS = "apple apples running runs runner blue green greener stone stones river city cities the and of quick quickly".split()
TAGS = ["red", "Red", "dark red", "blue", "a-b", "x.y", "ann@b.c", "c:\\d", "5$"]
SCHEMA = [("title", "TEXT"), ("body", "TEXT"), ("tag", "TAG"), ("n", "NUMERIC"), ("place", "GEO")]
SCHEMA += [("v", "VECTOR FLAT 6 TYPE FLOAT32 DIM 4 DISTANCE_METRIC METRIC")]
STEPS = [
    "LOAD 1 @n APPLY floor(@n/10) AS g GROUPBY 1 @g REDUCE COUNT 0 AS c REDUCE SUM 1 @n AS s SORTBY 2 @g DESC",
    "GROUPBY 0" + "".join(f" REDUCE {name} 1 @n" for name in "SUM MIN MAX AVG COUNT_DISTINCT TOLIST".split()),
    "GROUPBY 1 @n REDUCE COUNT 0 AS c SORTBY 4 @c DESC @n ASC LIMIT 1 20",
    "LOAD 1 @__key SORTBY 4 @n DESC @__key ASC MAX 30",
    "LOAD 4 @__key @n @tag @title FILTER @n>3||@n==-2 APPLY @n AS copy APPLY upper(@__key) AS k",
    "LOAD 1 @n APPLY (@n+26)*47654322 AS t APPLY timefmt(@t) AS f APPLY parsetime(@f,'%FT%TZ') AS p APPLY timefmt(@t,'%c%j%U%V%y%I%p%Z') AS g"
    + "".join(f" APPLY {name}(@t) AS {name}" for name in "minute hour day month year dayofweek dayofmonth dayofyear monthofyear".split()),
]
# From dialect 3 on, Redis Stack gets these wrong for JSON.
OLDER_STEPS = [
    "LOAD 1 @tag FILTER exists(@tag) FILTER @tag!='blue' APPLY upper(@tag) AS u GROUPBY 1 @u REDUCE FIRST_VALUE 4 @n BY @n DESC",
    "LOAD 1 @place FILTER exists(@place) APPLY floor(geodistance(@place,10.3,45.2)/1e5) AS d APPLY geodistance('1,2',@d,3) AS e",
]
FILTERS = ["exists(@n)&&@n>-15", "exists(@tag)&&@tag!='red'", "!exists(@n)||@n<15", "!startswith(@__key,'d:2')"]


def value(depth: int) -> Any:
    choice = random.randrange(9 if depth else 5)
    if choice < 5:
        return [None, random.random() < 0.5, random.randint(-5, 5), random.randint(-40, 40) / 4, random.choice(["", "a", 'é"\n'])][choice]
    count = random.randrange(5)
    return [value(depth - 1) for _ in range(count)] if choice < 7 else {random.choice("abc"): value(depth - 1) for _ in range(count)}


def json_command(peer: Client) -> list[Any]:
    simple = [".a", ".b", ".c", "[0]", "[1]", "[-1]", '["a"]']
    many = [".*", "[*]", "[0:2]", "[1:]", "['a','b']"]
    filters = ["[?(@>0)]", "[?(@.a==1||@.b)]", '[?(@&&@.c!="a")]']
    is_legacy, is_read, steps = random.random() < 0.4, random.random() < 0.4, ""
    for _ in range(random.randrange(3)):
        may_filter = is_read or set(peer.call("JSON.TYPE", "k", "$" + steps) or []) <= {"array"}
        steps += random.choice(simple if is_legacy else simple + many + filters * may_filter)
    path, text = steps or "." if is_legacy else "$" + steps, json.dumps(value(2))
    deep = path if is_legacy or random.random() < 0.7 else path + "..a"
    index = lambda: random.randint(-3, 3)
    reads = [
        ("ARRINDEX", deep, json.dumps(value(1)), index(), index()), ("GET", deep, "INDENT", " ", "NEWLINE", "\n"),
        *[(name, deep) for name in "GET TYPE RESP STRLEN ARRLEN OBJLEN OBJKEYS".split()],
    ]  # fmt: skip
    writes = [
        ("SET", path, text), ("SET", path, text, random.choice(["NX", "XX"])),
        ("MERGE", path, text), ("DEL", deep), ("CLEAR", path), ("TOGGLE", deep), ("STRAPPEND", deep, '"x"'),
        ("NUMINCRBY", deep, random.choice([1, 0.5])), ("NUMMULTBY", path, 2), ("ARRAPPEND", deep, text, 1),
        ("ARRINSERT", path, 0, text), ("ARRPOP", path, index()), ("ARRTRIM", path, index(), index()),
    ]  # fmt: skip
    name, *words = random.choice(reads if is_read else writes)
    return ["JSON." + name, "k", *words]


def vector() -> list[float]:
    return [random.randint(-1000, 1000) / 256 for _ in range(4)]


def document(key: str, is_json: bool) -> list[Any]:
    text = lambda: " ".join(random.choices(WORDS, k=random.randint(1, 6)))
    tags, place = random.sample(TAGS, random.randint(1, 2)), f"{random.randint(0, 20)},{random.randint(40, 50)}"
    fields = {"title": text() + " end", "body": text(), "tag": tags if is_json else ", ".join(tags), "n": random.randint(-25, 25) + random.choice([0, 0.5]), "place": place}
    fields = {name: field for name, field in fields.items() if random.random() < 0.9}
    fields["v"] = vector() if is_json else struct.pack("4f", *vector())
    return ["JSON.SET", key, "$", json.dumps(fields)] if is_json else ["HSET", key, *[word for pair in fields.items() for word in pair]]


class Search:
    """A random query with its dialect and its parameters."""

    def __init__(self, dialect: int):
        self.dialect, self.parameters = dialect, []
        self.text = self.query(2)

    def parameter(self, value: Any) -> str:
        self.parameters += [f"p{len(self.parameters)}", value]
        return "$" + self.parameters[-2]

    def give(self, written: Any, *others: str) -> str:
        """A value as a query has it, or a parameter with that or another spelling."""
        return self.parameter(random.choice([written, *others])) if self.dialect > 1 and random.random() < 0.5 else str(written)

    def query(self, depth: int, is_negated: bool = False) -> str:
        give, inner = self.give, lambda is_negated=False: self.query(depth - 1, is_negated)
        word = lambda: give(one := random.choice([one for one in WORDS if len(one) > 3]), one.upper())
        escaped = lambda text: "".join(char if char.isalnum() else "\\" + char for char in text)
        tag = lambda part=slice(None): give(escaped(one := random.choice(TAGS)[part]), one)
        number = lambda: give(random.randint(-25, 25), "2.5", "1e1")
        bound = lambda: random.choice(["", "("]) + number()
        if depth and random.random() < 0.7:
            return random.choice([lambda: f"({inner()} {inner()})", lambda: f"(({inner()}) | ({inner()}))", lambda: f"(-({inner(True)}))"])()
        kinds = [
            word, word if is_negated else lambda: f"(@title:{word()})", lambda: f"(@title|body:({word()} {word()}))",
            lambda: f'("{" ".join(random.sample(WORDS[:13], 2))}")', lambda: give(random.choice(WORDS[:13])[:3]) + "*",
            lambda: f"%{give('blu')}%", lambda: f"%%{give('rver')}%%", lambda: f"(*{give('ing')})", lambda: f"(*{give('eene')}*)",
            lambda: f"@tag:{{{tag()}}}", lambda: f"@tag:{{{tag()} | {tag()}}}", lambda: f"@tag:{{{tag(slice(2))}*}}",
            lambda: f"@tag:{{*{tag(slice(-3, None))}}}", lambda: f"@tag:{{{give('dark')} {give('red')}}}",
            lambda: f"@n:[{bound()} {bound()}]", lambda: f"@n:[{give('-inf')} {bound()}]", lambda: f"(({word()})=>{{$weight:{give(2)}}})",
            lambda: f"@place:[{give(10.3)} {give(45.2)} {give(random.randint(50, 600))} {give('km', 'MI')}]",
        ]  # fmt: skip
        newer = [
            lambda: f"(@n{random.choice(['==', '!=', '<', '<=', '>', '>='])}{number()} )", lambda: f"@n:[{number()}]",
            lambda: f"@n:[-{self.parameter(7)} +{self.parameter(9)}]", lambda: f"(w'{give('st?ne*')}')",
            lambda: f"@tag:{{w'{give('a*b*')}'}}", lambda: f'@tag:{{"{random.choice(TAGS)}"}}',
        ]  # fmt: skip
        return random.choice(kinds + newer * (self.dialect > 1))()

    def command(self, name: str, text: str, *options: Any) -> list[Any]:
        parameters = ["PARAMS", len(self.parameters), *self.parameters] if self.parameters else []
        return [name, "i", text, *options, *parameters, "DIALECT", self.dialect]


def fields_of(row: Any) -> dict[str, Any]:
    """Of a result in either protocol. The order of a list is not defined."""
    pairs = row.get("extra_attributes", {}).items() if isinstance(row, dict) else zip(row[::2], row[1::2])
    return {name: sorted(field) if isinstance(field, list) else field for name, field in sorted(pairs)}


def rows_of(reply: Any) -> list[dict[str, Any]]:
    return [fields_of(row) for row in (reply["results"] if isinstance(reply, dict) else reply[1:])]


def documents_of(reply: Any) -> tuple[int, dict[str, Any]]:
    if isinstance(reply, dict):
        return reply["total_results"], {row["id"]: fields_of(row) for row in reply["results"]}
    if all(isinstance(key, str) for key in reply[1:]):
        return reply[0], dict.fromkeys(reply[1:])
    return reply[0], dict(zip(reply[1::2], map(fields_of, reply[2::2])))


def search_command() -> tuple[list[Any], Any]:
    """A command, and what counts of its reply."""
    search = Search(random.randint(1, 4))
    text, choice = search.text, random.randrange(3 if search.dialect == 1 else 5)
    target = lambda: search.parameter(struct.pack("4f", *vector()))
    everything = ["LIMIT", 0, 1000, *["WITHCOUNT"] * (search.dialect == 4)]
    if choice == 0:
        content = random.choice(["NOCONTENT", "", "RETURN 6 n tag title place AS p", "RETURN 2 $.tag $..n"])
        return search.command("FT.SEARCH", text, *content.split(), *everything), documents_of
    if choice == 1:
        command = search.command("FT.SEARCH", text, "SORTBY", "n", random.choice(["ASC", "DESC"]), "RETURN", 1, "n", *everything)
        return command, lambda reply: (found := documents_of(reply), list(found[1].values()))
    if choice == 2:
        # In dialect 4, Redis Stack stops early unless the rows are grouped.
        steps = random.choice(STEPS[1:2] if search.dialect == 4 else STEPS + OLDER_STEPS * (search.dialect < 3))
        command = search.command("FT.AGGREGATE", f"({text}) @n:[-inf inf]", *steps.split(), *["WITHCURSOR", "COUNT", 7] * (search.dialect < 4 and random.random() < 0.5))
        return command, rows_of if "SORTBY" in steps else lambda reply: sorted(map(repr, rows_of(reply)))
    if choice == 3:
        text = f"({text})=>[KNN {search.give(7)} @v {target()} AS {search.give('d')}]"
        return search.command("FT.SEARCH", text, "SORTBY", "d", "NOCONTENT", "VERBATIM", *everything), lambda reply: reply
    text += f" @v:[VECTOR_RANGE {search.give(random.random())} {target()}]"
    return search.command("FT.SEARCH", text, "NOCONTENT", *everything), documents_of


def whole_reply(client: Client, command: list[Any]) -> Any:
    """With the rows of all pages of a cursor."""
    reply = client.call(*command, raises=False)
    if "WITHCURSOR" not in command or isinstance(reply, Error):
        return reply
    whole, cursor = reply
    while cursor:
        page, cursor = client.call("FT.CURSOR", "READ", command[1], cursor)
        whole = whole | {"results": whole["results"] + page["results"]} if isinstance(page, dict) else whole + page[1:]
    return whole


class Pair:
    def __init__(self, ours: Client, theirs: Client):
        self.clients, self.compared, self.differences = (ours, theirs), 0, 0

    def check(self, command: list[Any], essence: Any = lambda reply: reply, context: Any = "") -> bool:
        replies = [whole_reply(client, command) for client in self.clients]
        ours, theirs = ("an error" if isinstance(reply, Error) else essence(reply) for reply in replies)
        self.compared, self.differences = self.compared + 1, self.differences + (ours != theirs)
        if ours != theirs:
            print(f"{command} {context}\n    Ringmaster: {replies[0]!r:.300}\n    Redis:      {replies[1]!r:.300}")
        return ours == theirs


def compare_json(pair: Pair, count: int) -> None:
    # The order of an object's names after a deletion is not defined.
    content = lambda text: text and json.loads(text)
    for _ in range(count):
        fresh = random.choice([[value(3) for _ in range(3)], {name: value(3) for name in "abc"}])
        before = json.dumps(fresh) if random.random() < 0.4 else pair.clients[1].call("JSON.GET", "k")
        pair.check(["JSON.SET", "k", "$", before] if before else ["DEL", "k"])
        command = json_command(pair.clients[1])
        if pair.check(command, context=before):
            pair.check(["JSON.GET", "k"], content, (command, before))


def compare_searches(pair: Pair, count: int, is_json: bool, metric: str) -> None:
    source = lambda name: [f"$.{name}{'[*]' * (name == 'tag')}", "AS", name] if is_json else [name]
    sortable = lambda name: ["SORTABLE", "UNF"] * (name in ("title", "tag", "n") and metric == "IP")
    schema = [word for name, kind in SCHEMA for word in source(name) + kind.replace(" METRIC", " " + metric).split() + sortable(name)]
    condition = ["FILTER", random.choice(FILTERS)] * (metric == "L2")
    pair.check(["FLUSHALL"])
    pair.check(["FT.CREATE", "i", "ON", "JSON" if is_json else "HASH", "PREFIX", 1, "d:", *condition, "SCHEMA", *schema])
    for number in range(300 + count):
        key = f"d:{random.randrange(250)}"
        pair.check(["DEL", key] if random.random() < 0.1 else document(key, is_json))
        if number >= 300:
            pair.check(["HELLO", random.randint(2, 3)], type)
            pair.check(*search_command(), (is_json, metric, condition))


def main() -> None:
    parser = servers.options(__doc__)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--cores", type=int, default=3)
    parser.add_argument("--count", type=int, default=3000, help="of JSON commands, and of queries")
    given = parser.parse_args()
    random.seed(given.seed)
    with servers.ringmaster(given, given.cores) as ours, servers.stack(given) as theirs:
        pair = Pair(ours, theirs)
        compare_json(pair, given.count)
        for is_json, metric in [(is_json, metric) for is_json in (False, True) for metric in ("L2", "IP", "COSINE")]:
            compare_searches(pair, given.count // 6, is_json, metric)
    print(f"{pair.differences} of {pair.compared} replies differ")
    sys.exit(pair.differences > 0)


if __name__ == "__main__":
    main()
