#!/usr/bin/env python3
"""The hit rate of a full cache on 1, 2 and 8 cores, beside Valkey.

usage: evict.py [--keys 200000] [--requests 1500000] [--megabytes 15] [--size 200] [--policies ...] [--traces ...]

Each server may use --megabytes more than it does when empty. All get the same requests at the same time, and what is not found
is set, as by an application with a database behind its cache. Hits are counted in the second half.
"""
import argparse, itertools, random

from servers import Client, standalone

BATCH = 500


def zipf(options, dice, name=lambda rank, done: b"key:%d" % rank):
    """Zipf with the exponent 0.99"""
    weights = list(itertools.accumulate(1 / (rank + 1) ** 0.99 for rank in range(options.keys)))
    for done in range(0, options.requests, BATCH):
        yield [name(rank, done) for rank in dice.choices(range(options.keys), cum_weights=weights, k=BATCH)]


def scans(options, dice):
    """the same, but a fifth of the requests are scans of keys that never come again"""
    for number, keys in enumerate(zipf(options, dice)):
        yield [b"scan:%d:%d" % (number, i) for i in range(BATCH)] if number % 200 < 40 else keys


def tag(options, dice):
    """the most popular keys, enough for 60% of the cache, have one hash tag"""
    tagged = (options.megabytes << 20) * 6 // 10 // (options.size + 40)
    return zipf(options, dice, lambda rank, done: (b"{hot}:%d" if rank < tagged else b"key:%d") % rank)


def drift(options, dice):
    """other keys become popular twenty times"""
    return zipf(options, dice, lambda rank, done: b"key:%d" % (rank + done * 20 // options.requests * 5003))


TRACES = {trace.__name__: trace for trace in (zipf, scans, tag, drift)}


def play(clients, batches, options):
    """The percentage of hits of each client."""
    value, hits, asked = random.Random(1).randbytes(options.size), [0] * len(clients), 0
    for number, keys in enumerate(batches):
        counts, reads = number * BATCH >= options.requests // 2, b"".join(b"STRLEN %s\r\n" % key for key in keys)
        asked += counts * len(keys)
        for place, client in enumerate(clients):
            client.send(reads)
            missing = [key for key in keys if client.file.readline() == b":0\r\n"]
            client.send(b"".join(Client.encode([b"SET", key, value]) for key in missing))
            if refused := {client.file.readline() for _ in missing} - {b"+OK\r\n"}:
                raise SystemExit(f"a write was refused: {refused}")
            hits[place] += counts * (len(keys) - len(missing))
    return [100 * count / asked for count in hits]


def main():
    traces = "\n".join(f"  {name}: {trace.__doc__}" for name, trace in TRACES.items())
    parser = argparse.ArgumentParser(description=__doc__, epilog=traces, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--keys", type=int, default=200_000)
    parser.add_argument("--requests", type=int, default=1_500_000)
    parser.add_argument("--megabytes", type=int, default=15)
    parser.add_argument("--size", type=int, default=200)
    parser.add_argument("--policies", nargs="+", default=["allkeys-lru", "allkeys-lfu", "allkeys-random"])
    parser.add_argument("--traces", nargs="+", choices=TRACES, default=list(TRACES))
    options = parser.parse_args()
    print(f"{'hits in %, keys held':22}" + "".join(f"{name:>16}" for name in ("1 core", "2 cores", "8 cores", "Valkey")))
    for policy, name in itertools.product(options.policies, options.traces):
        servers = [standalone("ours", cores=cores) for cores in (1, 2, 8)] + [standalone("valkey")]
        clients = [server.client for server in servers]
        for client in clients:
            # The buffers and statistics of the first requests are not data.
            for _ in range(5):
                client.drop_replies(b"".join(Client.encode(["SET", n, "v" * options.size]) + b"STRLEN %d\r\n" % n for n in range(BATCH)))
            client.call("FLUSHALL", "SYNC")
            empty = client.info("memory")
            limit = int(empty["used_memory"]) - int(empty["mem_not_counted_for_evict"]) + (options.megabytes << 20)
            client.call("CONFIG", "SET", "maxmemory", limit, "maxmemory-policy", policy)
        rates = play(clients, TRACES[name](options, random.Random(1)), options)
        cells = (f"{rate:9.2f}{client.call('DBSIZE'):7}" for rate, client in zip(rates, clients))
        print(f"{policy:16}{name:6}" + "".join(cells), flush=True)
        for server in servers:
            server.stop()


if __name__ == "__main__":
    main()
