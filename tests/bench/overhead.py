#!/usr/bin/env python3
"""CPU time per GET and SET, measured with other load generators. The server runs on CPU 0 and the generator on CPU 1."""
import resource, shutil, subprocess
from functools import partial

from servers import BENCH, RELEASE, Server, compare, ours, peer, run_one_of

KEYS, SIZE, CONNECTIONS = 100_000, 64, 50


def send(program, port, test, depth, requests):
    common = ["-q", "-n", requests, "-P", depth, "-r", KEYS]
    words = {
        "ringmaster-bench": [BENCH, "-t", {"set": "writes", "get": "reads"}[test], *common],
        "redis-benchmark": [program, "-t", test, *common],
        "memtier_benchmark": [program, "--hide-histogram", "-t", 1, "-n", requests // CONNECTIONS, f"--pipeline={depth}",
                              f"--ratio={'1:0' if test == 'set' else '0:1'}", f"--key-maximum={KEYS}"],
    }[program]
    subprocess.run(map(str, ["taskset", "-c", 1, *words, "-p", port, "-c", CONNECTIONS, "-d", SIZE]), check=True, capture_output=True)


def costs(program, port, cpu_seconds, requests):
    # The first load writes the keys that GET reads.
    for depth, count in (16, 10 * requests), (1, requests):
        for test in "set", "get":
            before = cpu_seconds()
            send(program, port, test, depth, count)
            yield f"{test.upper()}, pipeline {depth}, us", (cpu_seconds() - before) * 1e6 / count


def generator(rounds=5, requests=200_000):
    """That of ringmaster-bench, compared with redis-benchmark and, if it is installed, memtier_benchmark."""
    redis = Server(peer("redis", "--cluster-enabled no"), cpu=0)
    programs = ["ringmaster-bench", *filter(shutil.which, ["redis-benchmark", "memtier_benchmark"])]
    of_children = lambda: sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])
    compare(rounds, {program: partial(costs, program, redis.port, of_children, requests) for program in programs})


def server(rounds=5, requests=200_000):
    """That of Ringmaster, compared with a program that only sends fixed replies (cargo build --release --example bare_ring)."""
    both = {"ours": Server(ours() + " --bootstrap yes", cpu=0), "bare ring": Server(RELEASE + "/examples/bare_ring {port}", cpu=0)}
    compare(rounds, {name: partial(costs, "redis-benchmark", one.port, one.cpu_seconds, requests) for name, one in both.items()})


run_one_of(__doc__, generator, server)
