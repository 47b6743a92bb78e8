#!/usr/bin/env python3
"""What active defragmentation gains and costs.

usage: REDIS8_SERVER=... defrag.py memory [--megabytes 100] [--cores 1]    resident memory beside Redis 8 with activedefrag
       defrag.py latency [--megabytes 100] [--rounds 5]                    p99.9 of GET with and without it, and idle CPU time

In each story the server is filled with --megabytes, and nine in ten keys or elements are then removed at random.
"""
import argparse, random, time

from servers import Client, median, standalone, wait_until

# For the element with a number and a value: the commands that add and remove it, and the size of the value.
STORIES = {
    "strings of 100 bytes": (lambda n, value: ["SET", n, value], lambda n, _: ["DEL", n], 100),
    "strings of 3 kB": (lambda n, value: ["SET", n, value], lambda n, _: ["DEL", n], 3000),
    "strings of 20 kB": (lambda n, value: ["SET", n, value], lambda n, _: ["DEL", n], 20_000),
    "one large hash": (lambda n, value: ["HSET", "h", n, value], lambda n, _: ["HDEL", "h", n], 100),
    "one large set": (lambda n, value: ["SADD", "s", f"{n}{value}"], lambda n, value: ["SREM", "s", f"{n}{value}"], 100),
    "one large sorted set": (lambda n, value: ["ZADD", "z", n, f"{n}{value}"], lambda n, value: ["ZREM", "z", f"{n}{value}"], 100),
    "lists of 4 kB": (lambda n, value: ["RPUSH", n, value, value], lambda n, _: ["DEL", n], 2000),
    "streams of 500 bytes": (lambda n, value: ["XADD", n, "*", "f", value], lambda n, _: ["DEL", n], 500),
}


def thin_out(servers, story, megabytes):
    """Returns the numbers of the elements that are left."""
    add, remove, size = STORIES[story]
    numbers, dice, value = range((megabytes << 20) // (size + 30)), random.Random(1), "v" * size
    kept = {n for n in numbers if dice.random() < 0.1}
    for command, chosen in ((add, numbers), (remove, [n for n in numbers if n not in kept])):
        for first in range(0, len(chosen), 500):
            requests = b"".join(Client.encode(command(n, value)) for n in chosen[first : first + 500])
            for server in servers:
                server.client.drop_replies(requests)
    return list(kept)


def memory(options):
    print(f"{'MiB used, resident':24}{'Ringmaster':>14}{'Redis 8':>14}{'ratio':>8}")
    for story in STORIES:
        servers = [standalone("ours", cores=options.cores), standalone("redis8", "--activedefrag yes --active-defrag-ignore-bytes 4mb")]
        thin_out(servers, story, options.megabytes)
        time.sleep(options.settle)
        figures = [(int(server.client.info("memory")["used_memory"]) / 2**20, server.resident() / 2**20) for server in servers]
        print(f"{story:24}" + "".join("%7.0f%7.0f" % pair for pair in figures) + f"{figures[0][1] / figures[1][1]:8.2f}", flush=True)
        for server in servers:
            server.stop()


def times_of_gets(client, keys, count):
    times = []
    for key in random.choices(keys, k=count):
        start = time.perf_counter()
        client.call("GET", key)
        times.append(time.perf_counter() - start)
    return times


def latency(options):
    without, during, idle = [], [], []
    for _ in range(options.rounds):
        server = standalone("ours", "--activedefrag no")
        client, keys = server.client, thin_out([server], "strings of 100 bytes", options.megabytes)
        is_running = lambda: client.info("memory")["active_defrag_running"] != "0"
        without += times_of_gets(client, keys, 20_000)
        client.call("CONFIG", "SET", "activedefrag", "yes")
        wait_until("defragmentation begins", is_running)
        while is_running():
            during += times_of_gets(client, keys, 200)
        time.sleep(3)
        before = server.cpu_seconds(), client.info("stats")["active_defrag_misses"]
        time.sleep(3)
        idle.append((server.cpu_seconds() - before[0]) / 3)
        if client.info("stats")["active_defrag_misses"] != before[1]:
            raise SystemExit("an idle, compact process is defragmenting")
        server.stop()
    for name, share in (("p50", 0.5), ("p99", 0.99), ("p99.9", 0.999)):
        off, on = (sorted(times)[int(len(times) * share)] * 1e6 for times in (without, during))
        print(f"{name:6} {off:6.0f} us without, {on:6.0f} us during defragmentation: {on / off:.2f}")
    print(f"{len(without)} and {len(during)} requests; idle afterwards: {median(idle) * 1000:.2f} ms of CPU time per second")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("what", choices=("memory", "latency"))
    parser.add_argument("--megabytes", type=int, default=100)
    parser.add_argument("--cores", type=int, default=1)
    parser.add_argument("--settle", type=float, default=10)
    parser.add_argument("--rounds", type=int, default=5)
    options = parser.parse_args()
    (memory if options.what == "memory" else latency)(options)


if __name__ == "__main__":
    main()
