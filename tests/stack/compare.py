#!/usr/bin/env python3
"""Sends the same random documents, JSON commands and queries to Ringmaster and to the modules of Redis Stack.

It prints the commands whose replies differ. Searches must find the same keys, and in the same order where SORTBY or KNN
defines one. Two errors count as the same. The commands avoid the differences that node/docs/search.md lists.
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
TAGS = ["red", "Red", "dark red", "blue", "a-b", "x.y"]
SCHEMA = [("title", "TEXT"), ("body", "TEXT"), ("tag", "TAG"), ("n", "NUMERIC"), ("place", "GEO")]
SCHEMA += [("v", "VECTOR FLAT 6 TYPE FLOAT32 DIM 4 DISTANCE_METRIC METRIC")]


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
    fields = {"title": text() + " end", "body": text(), "tag": tags if is_json else ", ".join(tags), "n": random.randint(-50, 50) / 2, "place": place}
    fields = {name: field for name, field in fields.items() if random.random() < 0.9}
    fields["v"] = vector() if is_json else struct.pack("4f", *vector())
    return ["JSON.SET", key, "$", json.dumps(fields)] if is_json else ["HSET", key, *[word for pair in fields.items() for word in pair]]


def query(depth: int, is_negated: bool = False) -> str:
    word = lambda: random.choice([one for one in WORDS if len(one) > 3])
    tag = lambda: "".join(char if char.isalpha() else "\\" + char for char in random.choice(TAGS))
    bound = lambda: random.choice(["", "("]) + str(random.randint(-25, 25))
    if depth and random.random() < 0.7:
        one, other = query(depth - 1), query(depth - 1)
        return random.choice([f"({one} {other})", f"(({one}) | ({other}))", f"(-({query(depth - 1, True)}))"])
    return random.choice([
        word() if is_negated else f"(@title:{word()})", word(), f"(@title|body:({word()} {word()}))", f'("{" ".join(random.sample(WORDS[:13], 2))}")',
        word()[:3] + "*", random.choice(["%blu%", "%%rver%%", "(*ing)", "(*eene*)"]), f"@tag:{{{tag()}}}", f"@tag:{{{tag()} | {tag()}}}", "@tag:{da*}",
        f"@n:[{bound()} {bound()}]", f"@n:[-inf {bound()}]", f"@place:[10.3 45.2 {random.randint(50, 600)} km]",
    ])  # fmt: skip


def search_command() -> tuple[list[Any], Any]:
    """A command, and what counts of its reply."""
    text, choice = query(2), random.randrange(5)
    knn = ["PARAMS", 2, "q", struct.pack("4f", *vector()), "DIALECT", 2]
    everything = ["LIMIT", 0, 1000, "DIALECT", random.randint(1, 2)]
    as_set = lambda reply: (reply[0], sorted(reply[1:]))
    if choice == 0:
        return ["FT.SEARCH", "i", text, "NOCONTENT", *everything], as_set
    if choice == 1:
        command = ["FT.SEARCH", "i", text, "SORTBY", "n", random.choice(["ASC", "DESC"]), "RETURN", 1, "n", *everything]
        return command, lambda reply: (sorted(reply[1::2]), [row and float(row[1]) for row in reply[2::2]])
    if choice == 2:
        return ["FT.SEARCH", "i", f"({text})=>[KNN 7 @v $q AS d]", "SORTBY", "d", "NOCONTENT", "VERBATIM", *knn], list
    if choice == 3:
        return ["FT.SEARCH", "i", f"{text} @v:[VECTOR_RANGE {random.random()} $q]", "NOCONTENT", "LIMIT", 0, 1000, *knn], as_set
    steps = "LOAD 1 @n FILTER exists(@n) APPLY floor(@n/10) AS g GROUPBY 1 @g REDUCE COUNT 0 AS c REDUCE SUM 1 @n AS s"
    return ["FT.AGGREGATE", "i", text, *steps.split(), "SORTBY", 2, "@g", "DESC", "DIALECT", 2], lambda reply: reply[1:]


class Pair:
    def __init__(self, ours: Client, theirs: Client):
        self.clients, self.compared, self.differences = (ours, theirs), 0, 0

    def check(self, command: list[Any], essence: Any = lambda reply: reply, context: Any = "") -> bool:
        replies = [client.call(*command, raises=False) for client in self.clients]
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
    schema = [word for name, kind in SCHEMA for word in source(name) + kind.replace(" METRIC", " " + metric).split()]
    pair.check(["FLUSHALL"])
    pair.check(["FT.CREATE", "i", "ON", "JSON" if is_json else "HASH", "PREFIX", 1, "d:", "SCHEMA", *schema])
    for number in range(300 + count):
        key = f"d:{random.randrange(250)}"
        pair.check(["DEL", key] if random.random() < 0.1 else document(key, is_json))
        if number >= 300:
            pair.check(*search_command())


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
