#!/usr/bin/env python3
"""CPU and memory of JSON and search, beside the modules of Redis Stack, in one run. It needs numpy.

A ratio is how many times as many operations Ringmaster does per second of CPU time; for memory it is Ringmaster's share of
the peer's. The vectors lie near a space of 24 dimensions, as embeddings do. Each server searches its graph with the least
EF_RUNTIME that finds 95 % of the 10 nearest. The searches are repeated after a tenth of the keys has been replaced.
"""

import contextlib
import json
import time
from pathlib import Path
from typing import Any, Callable

import numpy
import servers
from servers import Client

encode = Client.encode
DIMENSIONS, QUERIES = 384, 100
random = numpy.random.default_rng(1)
BASIS = random.normal(size=(24, DIMENSIONS))


def vectors(count: int) -> Any:
    points = random.normal(size=(count, len(BASIS))) @ BASIS + random.normal(size=(count, DIMENSIONS))
    return (points / numpy.linalg.norm(points, axis=1, keepdims=True)).astype("float32")


def cpu_seconds(client: Client) -> float:
    return sum(int(path.read_text().split()[0]) for path in Path(f"/proc/{client.pid}/task").glob("*/schedstat")) / 1e9


def memory(client: Client) -> int:
    return int(client.info("memory")["used_memory"])


def settle(client: Client) -> None:
    while (info := client.call("FT.INFO", "i"))[info.index("indexing") + 1]:
        time.sleep(0.2)


class Run:
    def __init__(self, peer: Client, ours: dict[int, Client]):
        self.clients = [peer, *ours.values()]
        print(f"{'':34}{'Redis Stack':>20}", *(f"{f'{cores} cores':>20}{'ratio':>7}" for cores in ours))

    def row(self, name: str, commands: Callable[[Client], list[bytes]], depth: int = 16, then: Any = lambda client: None) -> None:
        """Microseconds of CPU time for each command, and those that pass until all replies have come."""
        cells = []
        for client in self.clients:
            own, before, start = commands(client), cpu_seconds(client), time.perf_counter()
            client.pipeline(own, depth)
            then(client)
            cells.append(((cpu_seconds(client) - before) / len(own) * 1e6, (time.perf_counter() - start) / len(own) * 1e6))
        texts = [f"{cpu:.1f} us ({elapsed:.0f})" for cpu, elapsed in cells]
        print(f"{name:34}{texts[0]:>20}", *(f"{text:>20}{cells[0][0] / cpu:7.2f}" for text, (cpu, _) in zip(texts[1:], cells[1:])), flush=True)

    def memory(self, name: str) -> None:
        peer, *ours = map(memory, self.clients)
        print(f"{name:34}{peer / 1e6:17.0f} MB", *(f"{own / 1e6:17.0f} MB{own / peer:7.2f}" for own in ours), flush=True)

    def all(self, *words: Any) -> None:
        for client in self.clients:
            client.call(*words)


def measure_json(run: Run, count: int) -> None:
    def document(n: int) -> str:
        address = {"street": f"{n} Long Road", "city": f"City {n % 100}", "zip": n % 99999}
        orders = [{"item": f"item-{n + at}", "price": 9.5 + at, "paid": at > 0} for at in range(3)]
        return json.dumps({"name": f"Customer {n}", "age": n % 90, "tags": ["new", "vip"], "address": address, "orders": orders})

    for name, words in [
        ("JSON.SET, 300 bytes", lambda n: ["JSON.SET", f"j:{n}", "$", document(n)]),
        ("JSON.GET", lambda n: ["JSON.GET", f"j:{n}", "$"]),
        ("JSON.GET of a path", lambda n: ["JSON.GET", f"j:{n}", "$.address.city"]),
        ("JSON.SET of a path", lambda n: ["JSON.SET", f"j:{n}", "$.address.zip", n]),
    ]:
        commands = [encode(words(n)) for n in range(count)]
        run.row(name, lambda _: commands)
    run.memory("memory of the documents")
    run.all("FLUSHALL")


def measure_search(run: Run, algorithm: str, count: int) -> None:
    points, targets = vectors(count), vectors(QUERIES)
    schema = f"SCHEMA tag TAG n NUMERIC v VECTOR {algorithm} 6 TYPE FLOAT32 DIM {DIMENSIONS} DISTANCE_METRIC COSINE"
    run.all("FT.CREATE", "i", *schema.split())
    for state, keys in [("", range(count)), (", changed", range(0, count, 10))]:
        points[keys] = vectors(len(keys))
        writes = [encode(["HSET", key, "tag", f"t{random.integers(100)}", "n", random.integers(count), "v", points[key].tobytes()]) for key in keys]
        run.row(f"{algorithm}: HSET{state}", lambda _: writes, then=settle)
        run.memory(f"{algorithm}: memory{state}")
        nearest = [set(map(str, row)) for row in numpy.argpartition(-(targets @ points.T), 10)[:, :10]]

        def knn(option: str, among: str = "*") -> list[bytes]:
            query = ["FT.SEARCH", "i", f"{among}=>[KNN 10 @v $q {option} AS d]", "SORTBY", "d", "RETURN", 1, "d", "DIALECT", 2]
            return [encode([*query, "PARAMS", 2, "q", target.tobytes()]) for target in targets]

        def good_enough(client: Client) -> list[bytes]:
            for ef in range(10, 1000, 5):
                replies = client.pipeline(knn(f"EF_RUNTIME {ef}"), 16)
                if sum(len(true & set(reply[1::2])) for true, reply in zip(nearest, replies)) >= 9.5 * QUERIES:
                    return knn(f"EF_RUNTIME {ef}") * 10
            raise SystemExit("the graph does not reach a recall of 0.95")

        if algorithm == "HNSW":
            run.row(f"HNSW: KNN{state}", good_enough, 1)
            continue
        run.row(f"FLAT: KNN{state}", lambda _: knn(""), 1)
        run.row(f"FLAT: KNN with a tag{state}", lambda _: knn("", "@tag:{t1}") * 3, 1)
        search = lambda query: [encode(["FT.SEARCH", "i", query(n), "RETURN", 1, "n", "DIALECT", 2]) for n in range(2000)]
        run.row(f"tag, 1 % of the keys{state}", lambda _: search(lambda n: f"@tag:{{t{n % 100}}}"), 1)
        run.row(f"range, 1 % of the keys{state}", lambda _: search(lambda n: f"@n:[{n * 7} {n * 7 + count // 100}]"), 1)
        run.row(f"range of 10 keys{state}", lambda _: search(lambda n: f"@n:[{n * 3} {n * 3 + 9}]"), 1)
    run.all("FLUSHALL")


def main() -> None:
    parser = servers.options(__doc__)
    parser.add_argument("--keys", type=int, default=100_000)
    parser.add_argument("--cores", type=int, nargs="+", default=[1, 2])
    parser.add_argument("--only", nargs="+", choices=["JSON", "FLAT", "HNSW"], default=["JSON", "FLAT", "HNSW"])
    given = parser.parse_args()
    with contextlib.ExitStack() as started:
        run = Run(started.enter_context(servers.stack(given)), {cores: started.enter_context(servers.ringmaster(given, cores)) for cores in given.cores})
        for part in given.only:
            measure_json(run, given.keys) if part == "JSON" else measure_search(run, part, given.keys)


if __name__ == "__main__":
    main()
