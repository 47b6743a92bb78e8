#!/usr/bin/env python3
"""CLUSTER FAILOVER on all shards at once, there and back between two processes, under writes.

Ends with 1 if an order or an acknowledged write is lost, or a write is refused.
"""
import argparse

from servers import Client, Server, median, ours, wait_until
from shards import Writer, create, is_master, longest_gap, lost, stop, wait_for_writes


def run(count, rounds):
    servers = [Server(f"{ours(cores=count)} --bind 127.0.0.1 --repl-diskless-sync-delay 0", room=count) for _ in range(2)]
    shards = [[("127.0.0.1", server.port + core) for server in servers] for core in range(count)]
    keys, gaps, missing, refused = create(shards), [], 0, 0
    for number in range(rounds):
        pairs = [[Writer(node, f"{{{key}}}{number}") for node in shard] for shard, key in zip(shards, keys)]
        wait_for_writes(pairs)
        operators = [Client(replica, timeout=30) for _, replica in shards]
        for operator in operators:
            operator.send(b"CLUSTER FAILOVER\r\n")
        wait_until(f"all orders of round {number} happen", lambda: not any(is_master(master) for master, _ in shards), 10)
        wait_for_writes(pairs)
        stop(pairs)
        gaps.append(max(map(longest_gap, pairs)))
        missing += sum(map(lost, pairs))
        refused += sum(writer.refused for pair in pairs for writer in pair)
        shards = [shard[::-1] for shard in shards]
    for server in servers:
        server.stop()
    print(f"{count} shards, {rounds} rounds: all orders happened, {missing} writes lost, {refused} refused; "
          f"longest gap of a round: median {median(gaps):.3f} s, worst {max(gaps):.3f} s", flush=True)
    return missing + refused


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--shards", type=int, nargs="+", default=[3, 8])
    parser.add_argument("--rounds", type=int, default=100)
    options = parser.parse_args()
    raise SystemExit(sum(run(count, options.rounds) for count in options.shards) > 0)
