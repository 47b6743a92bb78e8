#!/usr/bin/env python3
"""Measures JSON and search beside the modules of Redis Stack, in one run, on the documents of corpus.py. It needs numpy.

A time is the CPU time for one command, in microseconds: of the busiest thread, and with several cores also of all threads.
Several clients send one query each at a time. Meanwhile another replaces up to 50 documents a second. The time for that is
measured alone and subtracted. Each server searches a graph with the least EF_RUNTIME or EPSILON that gives it the recall.
A time is nan if the writes took more than the queries, as on a busy machine.
With two numbers of documents, a last table shows by what factor each figure grows.
"""

import contextlib
import itertools
import json
import random
import re
import tempfile
import threading
import time
from pathlib import Path

import corpus
import numpy
import servers
from servers import Client

encode = Client.encode
QUERIES, WRITES_A_SECOND, TAGS = 200, 50, 10
EF_RUNTIMES = sorted({round(10 * 1.1**step) for step in range(50)})
EPSILONS = [0.001 * 1.25**step for step in range(32)]


def cpu_seconds(client):
    """Of each thread."""
    return {path: int(path.read_text().split()[0]) / 1e9 for path in Path(f"/proc/{client.pid}/task").glob("*/schedstat")}


def spent(client, work):
    """The CPU time that each thread spends during `work`, and the result of that."""
    before, result = cpu_seconds(client), work()
    return {thread: seconds - before.get(thread, 0) for thread, seconds in cpu_seconds(client).items()}, result


def connect(client):
    return Client(client.socket.getpeername(), timeout=None, decodes=True)


def settle(client, index="i"):
    while True:
        info = client.call("FT.INFO", index)
        info = dict(zip(info[::2], info[1::2]))
        if not int(info["indexing"]) and not int(info.get("vectors_awaiting_graph", 0)):
            return
        time.sleep(0.05)


@contextlib.contextmanager
def repeating(action, seconds):
    """Calls `action` at this interval in a thread. Yields a list of how long each call has taken."""
    stop, times = threading.Event(), []

    def repeat():
        while not stop.wait(seconds):
            start = time.perf_counter()
            action()
            times.append(time.perf_counter() - start)

    thread = threading.Thread(target=repeat)
    thread.start()
    try:
        yield times
    finally:
        stop.set()
        thread.join()


class Server:
    """A server with an index. `write(key, chunk)` is the command that stores a chunk of the corpus."""

    def __init__(self, client, clients, count, write):
        self.client, self.writer, self.askers = client, connect(client), [connect(client) for _ in range(clients)]
        self.write, self.chunks, self.spare, self.random = write, list(range(count)), count, random.Random(1)
        self.write_seconds = {}

    def replace(self):
        key = self.random.randrange(len(self.chunks))
        self.chunks[key], self.spare = self.spare, self.chunks[key]
        self.writer.call(*self.write(key, self.chunks[key]))

    def changing(self, work):
        """Like `spent`, while documents change. Also returns the number of writes."""
        with repeating(self.replace, 1 / WRITES_A_SECOND) as writes:
            return *spent(self.client, work), len(writes)

    def ask(self, queries, seconds):
        """Sends all queries, again and again until the time is over. Returns how many it has sent."""
        end = time.monotonic() + seconds
        for rounds in itertools.count(1):
            for at in range(0, len(queries), len(self.askers)):
                pairs = list(zip(self.askers, queries[at:]))
                for asker, query in pairs:
                    asker.send(query)
                for asker, _ in pairs:
                    asker.read()
            if time.monotonic() > end:
                return rounds * len(queries)

    def query_seconds(self, queries, seconds):
        if not self.write_seconds:
            threads, _, writes = self.changing(lambda: time.sleep(max(seconds, 1)))
            self.write_seconds = {thread: own / writes for thread, own in threads.items()}
        threads, count, writes = self.changing(lambda: self.ask(queries, seconds))
        if writes * sum(self.write_seconds.values()) > sum(threads.values()) / 2:
            return [numpy.nan]
        return [(own - writes * self.write_seconds.get(thread, 0)) / count for thread, own in threads.items()]


class Run:
    """One table."""

    def __init__(self, given, count):
        self.given, self.count, self.figures = given, count, {}
        self.texts, self.vectors = corpus.enlarged(count)
        self.cores = ([] if given.alone else [None]) + given.cores
        self.heading(f"{count} documents")

    def heading(self, title):
        print(f"\n{title:40}", *(f"{f'{cores} cores' if cores else 'Redis Stack':>30}" for cores in self.cores))

    def start(self, cores, folder=None):
        return servers.ringmaster(self.given, cores, folder) if cores else servers.stack(self.given, folder)

    def wants(self, name):
        return re.search(self.given.rows, name, re.IGNORECASE)

    def row(self, name, figures, notes=None):
        self.figures[name] = figures
        print(f"{name:40}", *(f"{note:>21}{figure:9.1f}" for figure, note in zip(figures, notes or itertools.repeat(""))), flush=True)

    def times(self, name, threads, notes=None):
        """`threads` has for each server the seconds of each thread."""
        totals = [f" all {sum(own) * 1e6:.0f}" if cores and cores > 1 else "" for own, cores in zip(threads, self.cores)]
        self.row(f"{name}, us", [max(own) * 1e6 for own in threads], [note + total for note, total in zip(notes or itertools.repeat(""), totals)])

    def pipelined(self, name, clients, commands, then=lambda client: None):
        threads = [spent(client, lambda: (client.pipeline(commands, 16), then(client)))[0] for client in clients]
        self.times(name, [[seconds / len(commands) for seconds in own.values()] for own in threads])

    def memory(self, name, clients):
        self.row(f"{name}: memory, MB", [int(client.info("memory")["used_memory"]) / 1e6 for client in clients])

    @contextlib.contextmanager
    def started(self):
        with contextlib.ExitStack() as stack:
            yield [stack.enter_context(self.start(cores)) for cores in self.cores]

    @contextlib.contextmanager
    def indexed(self, name, schema, count, write):
        with self.started() as clients:
            for client in clients:
                client.call("FT.CREATE", "i", *schema.split())
            self.pipelined(f"{name}: write", clients, [encode(write(key, key)) for key in range(count)], settle)
            self.memory(name, clients)
            yield [Server(client, self.given.clients, count, write) for client in clients]

    def queries(self, name, each, make):
        """`make(server)` returns the queries and a note."""
        if self.wants(name):
            queries, notes = zip(*map(make, each))
            self.times(name, [server.query_seconds(own, self.given.seconds) for server, own in zip(each, queries)], notes)


def search(query, *options):
    return encode(["FT.SEARCH", "i", query, *options, "DIALECT", 2])


def measure_text(run):
    chance = random.Random(1)
    pick = lambda pattern, texts: [chance.choice(found) for text in texts if (found := re.findall(pattern, text))]
    # No stop word has six letters.
    words, phrases = pick(r"\b[a-z]{6,}\b", run.texts[-QUERIES:] * 4), pick(r"\b[a-z]{6,} [a-z]{6,}\b", run.texts[:QUERIES])
    scored = lambda queries: [search(query, "SCORER", "BM25", "WITHSCORES", "NOCONTENT") for query in queries]
    kinds = {
        "BM25, one word": scored(words[:QUERIES]),
        "BM25, any of four words": scored("|".join(words[at:at + 4]) for at in range(0, len(words), 4)),
        "BM25, both of two words": scored(phrases),
        "phrase": scored(f'"{phrase}"' for phrase in phrases),
        "prefix": scored(f"{word[:5]}*" for word in words[:QUERIES]),
        "fuzzy": scored(f"%{word[:3]}{word[4:]}%" for word in words[:40]),
        "fuzzy, two edits": scored(f"%%{word[:3]}{word[4:]}%%" for word in words[:16]),
        "tag of a tenth": [search(f"@tag:{{t{at % TAGS}}}", "RETURN", 1, "n") for at in range(QUERIES)],
        "numbers of a hundredth": [search(f"@n:[{at} {at + run.count // 100}]", "RETURN", 1, "n") for at in range(QUERIES)],
    }
    write = lambda key, chunk: ["HSET", key, "text", run.texts[chunk], "tag", f"t{key % TAGS}", "n", chunk]

    def waits_ms(server):
        keys = itertools.count()
        with repeating(lambda: server.client.call("GET", f"other:{next(keys)}"), 0.001) as waits:
            server.changing(lambda: server.ask(kinds["fuzzy"], run.given.seconds))
        return max(waits) * 1e3, f"median {numpy.median(waits) * 1e3:.1f}"

    with run.indexed("text", "SCHEMA text TEXT tag TAG n NUMERIC", run.count, write) as each:
        for name, queries in kinds.items():
            run.queries(f"text: {name}", each, lambda server: (queries, ""))
        if run.wants(name := "text: longest GET beside fuzzy, ms"):
            run.row(name, *zip(*map(waits_ms, each)))


def measure_vectors(run, algorithm, is_json=False):
    name, count, vectors = algorithm, run.count, run.vectors
    schema, write = "SCHEMA tag TAG v", lambda key, chunk: ["HSET", key, "tag", f"t{key % TAGS}", "v", vectors[chunk].tobytes()]
    if is_json:
        # A rotation into 1,536 dimensions keeps all distances. Such a document has 33 KB.
        rotation = numpy.linalg.qr(numpy.random.default_rng(1).normal(size=(1536, vectors.shape[1])))[0].astype("float32")
        name, count, vectors, schema = f"JSON {algorithm}", count // 4, vectors @ rotation.T, "ON JSON SCHEMA $.tag AS tag TAG $.v AS v"
        write = lambda key, chunk: ["JSON.SET", key, "$", json.dumps({"tag": f"t{key % TAGS}", "v": vectors[chunk].tolist()})]
    targets, has_graph = vectors[-QUERIES:], algorithm == "HNSW"
    distances = 1 - targets @ vectors[:count + 1].T

    def tuned(server, query, settings, wanted, every=1):
        """The queries with the first setting that finds enough of the `wanted` nearest, among each `every`-th key."""
        own = distances[:, server.chunks[::every]]
        radiuses = numpy.partition(own, [wanted - 1, wanted])[:, wanted - 1:wanted + 1].mean(axis=1) + 1e-6
        for setting in settings:
            options = ["SORTBY", "d", "RETURN", 1, "d", "LIMIT", 0, wanted, "PARAMS", 2, "q"]
            queries = [search(query(setting, radius), *options, target.tobytes()) for target, radius in zip(targets, radiuses)]
            replies = server.client.pipeline(queries, 16)
            recall = sum(row[int(key) // every] <= radius for row, radius, reply in zip(own, radiuses, replies) for key in reply[1::2]) / wanted / QUERIES
            if recall >= (run.given.recall if has_graph else 1):
                return queries, f"{setting:.3g}: {recall:.3f}" if has_graph else ""
        raise SystemExit(f"{name}: the recall is only {recall}")

    def knn(among, every):
        query = lambda ef, _: f"{among}=>[KNN 10 @v $q {f'EF_RUNTIME {ef}' if ef else ''} AS d]"
        return lambda server: tuned(server, query, EF_RUNTIMES if has_graph else [None], 10, every)

    def within(wanted):
        query = lambda epsilon, radius: f"@v:[VECTOR_RANGE {radius:f} $q]=>{{$YIELD_DISTANCE_AS: d{f'; $EPSILON: {epsilon:f}' if epsilon else ''}}}"
        return lambda server: tuned(server, query, EPSILONS if has_graph else [None], wanted)

    with run.indexed(name, f"{schema} VECTOR {algorithm} 6 TYPE FLOAT32 DIM {vectors.shape[1]} DISTANCE_METRIC COSINE", count, write) as each:
        run.queries(f"{name}: KNN", each, knn("*", 1))
        run.queries(f"{name}: KNN among a tenth", each, knn("@tag:{t0}", TAGS))
        run.queries(f"{name}: range of 20", each, within(20))


def measure_restart(run):
    indexes, seconds = range(run.count // 20), []
    for cores in run.cores:
        with tempfile.TemporaryDirectory() as folder:
            with run.start(cores, folder) as client:
                client.pipeline([encode(["FT.CREATE", at, "PREFIX", 1, f"{at}:", "SCHEMA", "title", "TEXT", "tag", "TAG"]) for at in indexes], 16)
                client.pipeline([encode(["HSET", f"{key % len(indexes)}:{key}", "title", run.texts[key][:80], "tag", key % 7]) for key in range(run.count)], 64)
                client.call("SAVE")
            with run.start(cores, folder) as client:
                while client.info("persistence")["loading"] != "0":
                    time.sleep(0.02)
                totals = client.pipeline([encode(["FT.SEARCH", at, "*", "LIMIT", 0, 0]) for at in indexes], 16)
                assert sum(total for total, in totals) == run.count
                seconds.append([own / run.count for own in cpu_seconds(client).values()])
    run.times("restart, 20 documents an index", seconds)


def measure_commands(run):
    def document(n):
        address = {"street": f"{n} Long Road", "city": f"City {n % 100}", "zip": n % 99999}
        orders = [{"item": f"item-{n + at}", "price": 9.5 + at, "paid": at > 0} for at in range(3)]
        return json.dumps({"name": f"Customer {n}", "age": n % 90, "tags": ["new", "vip"], "address": address, "orders": orders})

    with run.started() as clients:
        for name, words in [
            ("JSON.SET of 300 bytes", lambda n: ["JSON.SET", n, "$", document(n)]),
            ("JSON.GET", lambda n: ["JSON.GET", n, "$"]),
            ("JSON.GET of a path", lambda n: ["JSON.GET", n, "$.address.city"]),
            ("JSON.SET of a path", lambda n: ["JSON.SET", n, "$.address.zip", n]),
        ]:
            run.pipelined(name, clients, [encode(words(n)) for n in range(run.count)])
        run.memory("JSON of 300 bytes", clients)


PARTS = {
    "text": measure_text,
    "flat": lambda run: measure_vectors(run, "FLAT"),
    "hnsw": lambda run: measure_vectors(run, "HNSW"),
    "json-flat": lambda run: measure_vectors(run, "FLAT", is_json=True),
    "json-hnsw": lambda run: measure_vectors(run, "HNSW", is_json=True),
    "restart": measure_restart,
    "commands": measure_commands,
}


def main():
    parser = servers.options(__doc__)
    parser.add_argument("--documents", type=int, nargs="+", default=[corpus.DOCUMENTS // 10, corpus.DOCUMENTS])
    parser.add_argument("--cores", type=int, nargs="*", default=[1, 8])
    parser.add_argument("--only", nargs="+", choices=PARTS, default=list(PARTS))
    parser.add_argument("--rows", default="", help="a regular expression that selects the queries")
    parser.add_argument("--alone", action="store_true", help="without Redis Stack")
    parser.add_argument("--clients", type=int, default=8)
    parser.add_argument("--recall", type=float, default=0.95)
    parser.add_argument("--seconds", type=float, default=0.4, help="for each kind of query on each server, at least")
    given, runs = parser.parse_args(), []
    if min(given.documents) < 500:
        parser.error("--documents must be at least 500")
    for count in given.documents:
        runs.append(Run(given, count))
        for part in given.only:
            PARTS[part](runs[-1])
    for small, large in zip(runs, runs[1:]):
        small.heading(f"growth from {small.count} to {large.count}")
        for name, figures in large.figures.items():
            print(f"{name.rsplit(',', 1)[0]:40}", *(f"{after / before:30.1f}" for before, after in zip(small.figures[name], figures)))


if __name__ == "__main__":
    main()
