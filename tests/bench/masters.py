#!/usr/bin/env python3
"""One process of several cores beside as many Valkey masters, with an AOF, a replica of each master, and cluster clients.

The masters share one CPU. The replicas and the load generator share another.
"""
import argparse, functools, os

from servers import Client, Generator, Server, compare, form_cluster, ours, peer, wait_until
from shards import ask, wait_until_whole

SETTINGS = "--appendonly yes --auto-aof-rewrite-percentage 0 --repl-diskless-sync-delay 0"
LOADS = {"SET": "-t writes", "GET": "-t reads", "9 GET, 1 SET": "--command '9: GET __key__' --command '1: SET __key__ __data__'"}
MASTER_CPU, OTHER_CPU = min(os.sched_getaffinity(0)), max(os.sched_getaffinity(0))


def start(kind: str, nodes: int, cpu: int) -> tuple[list[Server], list[int]]:
    if kind == "ours":
        server = Server(f"{ours(cores=nodes)} {SETTINGS}", cpu, room=nodes)
        return [server], list(range(server.port, server.port + nodes))
    servers = [Server(peer(kind, SETTINGS), cpu) for _ in range(nodes)]
    return servers, [server.port for server in servers]


def measure(kind: str, options: argparse.Namespace):
    (masters, master_ports), (replicas, replica_ports) = (start(kind, options.masters, cpu) for cpu in (MASTER_CPU, OTHER_CPU))
    form_cluster(master_ports + replica_ports, options.masters)
    shards = [[("127.0.0.1", port) for port in pair] for pair in zip(master_ports, replica_ports)]
    for master, replica in shards:
        wait_until("the replica knows its master", lambda: ask(replica, "CLUSTER", "REPLICATE", ask(master, "CLUSTER", "MYID")))
    wait_until_whole(shards)

    def cpu_seconds() -> list[float]:
        return [sum(server.cpu_seconds() for server in servers) for servers in (masters, replicas)]

    for name, load in LOADS.items():
        before = cpu_seconds()
        words = f"--cluster yes -r 100000 -d 64 -c {options.connections} -P 16 -D {options.seconds} --fail-if errors>0 {load}"
        requests = Generator(master_ports[0], words, OTHER_CPU).result()["counts"]["answered"]
        for shard in shards:
            wait_until("the replica has caught up", lambda: len({Client(node).info("replication")["master_repl_offset"] for node in shard}) == 1)
        for role, begun, ended in zip(("masters", "replicas"), before, cpu_seconds()):
            yield f"{name}: CPU us, {role}", (ended - begun) * 1e6 / requests
    for server in masters + replicas:
        server.stop()


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--masters", type=int, default=8)
    parser.add_argument("--connections", type=int, default=50, help="to all masters together")
    parser.add_argument("--seconds", type=float, default=2)
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()
    compare(options.rounds, {kind: functools.partial(measure, kind, options) for kind in ("ours", "valkey")})
