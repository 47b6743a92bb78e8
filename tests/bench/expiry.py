#!/usr/bin/env python3
"""The CPU time of expiry and eviction on one core, beside Redis 8 and Valkey.

usage: REDIS8_SERVER=... VALKEY_SERVER=... expiry.py [--rounds 3] [--before BINARY]
"""
import argparse, time

from servers import Client, median, standalone, wait_until

VALUE = "v" * 100


def send(server, count, command):
    for first in range(0, count, 1000):
        server.client.drop_replies(b"".join(Client.encode(command(n)) for n in range(first, first + 1000)))


def cpu_of(server, work):
    before = server.cpu_seconds()
    work()
    return server.cpu_seconds() - before


def fields(server):
    """us to reclaim a hash whose field has expired"""
    at_ms = int(time.time() * 1000) + 4000
    send(server, 200_000, lambda n: ["HSETEX", n, "PXAT", at_ms, "FIELDS", 1, "token", VALUE])
    wait_until("they expire", lambda: time.time() * 1000 > at_ms - 30)
    return cpu_of(server, lambda: wait_until("they are gone", lambda: server.client.call("DBSIZE") == 0)) / 0.2


def evicting(server, policy):
    send(server, 500_000, lambda n: ["SET", f"permanent:{n}", VALUE])
    limit = int(server.client.info("memory")["used_memory"]) + (3 << 20)
    server.client.call("CONFIG", "SET", "maxmemory", limit, "maxmemory-policy", policy)
    return cpu_of(server, lambda: send(server, 300_000, lambda n: ["SET", n, VALUE, "EX", 1000])) / 0.3


def volatile(server):
    """us per SET under volatile-lru, 95% permanent keys"""
    return evicting(server, "volatile-lru")


def allkeys(server):
    """us per SET under allkeys-lru"""
    return evicting(server, "allkeys-lru")


def databases(server):
    """ms per idle second, 160 databases with TTLs"""
    for db in range(160):
        server.client.call("SELECT", db)
        send(server, 1000, lambda n: ["SET", n, VALUE, "EX", 1000])
    time.sleep(2)
    return cpu_of(server, lambda: time.sleep(4)) * 250


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--before", help="another build of Ringmaster")
    options = parser.parse_args()
    kinds = {"Ringmaster": ("ours", None), "Redis 8": ("redis8", None), "Valkey": ("valkey", None)}
    kinds.update({"before": ("ours", options.before)} if options.before else {})
    print(" " * 52 + "".join(f"{name:>12}" for name in kinds))
    for test in (fields, volatile, allkeys, databases):
        figures = {name: [] for name in kinds}
        for _ in range(options.rounds):
            for name, (kind, binary) in kinds.items():
                server = standalone(kind, "--databases 160", binary=binary)
                figures[name].append(test(server))
                server.stop()
        print(f"{test.__doc__:52}" + "".join(f"{median(values):12.2f}" for values in figures.values()), flush=True)


if __name__ == "__main__":
    main()
