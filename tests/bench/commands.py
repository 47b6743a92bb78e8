#!/usr/bin/env python3
"""CPU of every command, ours by a peer's, the slowest first. The rows are in commands.txt.

usage: commands.py [--peer valkey|redis] [--binary PATH] [--only REGEX] [--ms 10] [--rounds 3]

Both servers are cluster nodes with all slots, on CPU 0. Each gets a row in pipelines for about --ms, in turn; the best round
counts. At the end it names the rows that the peer refuses, and the commands that no row has.
"""
import argparse, functools, os, random, re, shlex

from servers import HERE, Client, Server, form_cluster, median, ours, peer

LIBRARY = "#!lua name=bench\nredis.register_function{function_name='one', callback=function() return 1 end, flags={'no-writes'}}"


def element(n):
    return f"element:{n:08d}"


def one(command, words):
    return lambda key, numbers: [[command, key, *(word for n in numbers for word in words(n))]]


def stream(key, numbers):
    entries = [["XADD", key, f"{n + 1}-1", "number", n, "text", "some value"] for n in numbers]
    return entries + [f"XGROUP CREATE {key} group 0".split(), f"XREADGROUP GROUP group me COUNT 20 STREAMS {key} >".split()]


COLLECTIONS = {
    "list": one("RPUSH", lambda n: [element(n)]),
    "hash": one("HSET", lambda n: [element(n), f"value:{n}"]),
    "set": one("SADD", lambda n: [element(n)]),
    "ints": one("SADD", lambda n: [3 * n]),
    "zset": one("ZADD", lambda n: [1.5 * n, element(n)]),
    "words": one("ZADD", lambda n: [0, element(n)]),
    "geo": one("GEOADD", lambda n: [n % 360 - 179.5, n * 7 % 170 - 84.5, element(n)]),
    "hll": one("PFADD", lambda n: [element(n)]),
    "stream": stream,
    "keys": lambda _, numbers: [["SET", f"key:{n}", n] for n in numbers],
}
STRINGS = {
    "text": lambda key, _: [["SET", key, random.Random(key).randbytes(32).hex()]],
    "bits": lambda key, _: [["SET", key, random.Random(key).randbytes(100_000)]],
}


@functools.cache
def filling(name, size):
    """The requests that fill a key. A name with a 2 shares half of its elements with the one without."""
    fill, first = (COLLECTIONS | STRINGS).get(name.rstrip("2")), size // 2 * name.endswith("2")
    return b"".join(map(Client.encode, fill("{t}" + name, range(first, first + size)))) if fill else b""


def commands_of(text, size=0, reply=None):
    text = re.sub(r" @", " {t}", text).replace("MIDDLE", element(size // 2))
    named = {"REPLY": reply, "LIBRARY": LIBRARY}
    return [[named.get(word, word) for word in shlex.split(command)] for command in text.split(";") if command]


def prepare(server, row, size):
    """Fills the keys of a row and tries it. Returns its requests."""
    server.client.call("RESET")
    server.client.call("FLUSHALL", "SYNC")
    server.client.drop_replies(b"".join(filling(name, size) for name in set(re.findall(r" @(\w+)", row))))
    before, _, measured = row.rpartition("|")
    replies = [None] + [server.client.call(*command) for command in commands_of(before, size)]
    commands = commands_of(measured, size, replies[-1])
    for command in commands * 2:
        server.client.call(*command)
    return b"".join(map(Client.encode, commands))


def microseconds(server, requests, count):
    depth, start = min(count, 100), server.cpu_seconds()
    for _ in range(count // depth):
        server.client.drop_replies(requests * depth)
    return (server.cpu_seconds() - start) * 1e6 / (count // depth * depth)


def measure(servers, requests, options):
    counts = [1, 1]
    for ms in (1, options.ms):
        counts = [1 + int(ms * 1000 / max(microseconds(*each), 0.1)) for each in zip(servers, requests, counts)]
    rounds = [[microseconds(*each, min(counts)) for each in zip(servers, requests)] for _ in range(options.rounds)]
    return map(min, zip(*rounds))


def main():
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("--peer", default="valkey")
    parser.add_argument("--binary")
    parser.add_argument("--only", default="")
    parser.add_argument("--ms", type=int, default=10)
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    rows = [row for row in map(str.strip, open(os.path.join(HERE, "commands.txt"))) if row and row[0] != "#"]
    servers = [Server(ours(options.binary), cpu=0), Server(peer(options.peer), cpu=0)]
    for server in servers:
        form_cluster([server.port])
    # The kernel's count of a process's CPU is exact only while it does not run.
    os.sched_setaffinity(0, {0})
    results, refused = [], set()
    for row in filter(re.compile(options.only).search, rows):
        for size in (100, 10_000) if COLLECTIONS.keys() & re.findall(r" @(\w+)", row) else (0,):
            requests = [prepare(servers[0], row, size)]
            try:
                requests.append(prepare(servers[1], row, size))
            except RuntimeError:
                refused.add(row)
                continue
            own, other = measure(servers, requests, options)
            results.append((own / other, own, other, size, row))
    print(f"{'ratio':>6} {'ours, us':>9} {'peer, us':>9} {'size':>6}")
    for ratio, own, other, size, row in sorted(results, reverse=True):
        print(f"{ratio:6.2f} {own:9.2f} {other:9.2f} {size or '':6} {row[:85]}")
    ratios = [result[0] for result in results]
    print(f"{sum(ratio > 1.05 for ratio in ratios)} of {len(ratios)} are above 1.05; the median is {median(ratios):.2f}")
    print("the peer refuses:", *sorted(refused), sep="\n  ")
    used = {command[0].lower() for row in rows for command in commands_of(row.rpartition("|")[2])}
    print("in no row:", *sorted({name.decode().split("|")[0] for name in servers[0].client.call("COMMAND", "LIST")} - used))


main()
