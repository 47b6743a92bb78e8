#!/usr/bin/env python3
"""Forms a cluster of many processes with many cores, serves a checked load, and kills one process.

The servers have an AOF, one replica for each master, a cluster secret and the default timeouts. Prints what each step costs.
Ends with 1 if a write that a replica has confirmed is lost or applied twice, if a master of another process is replaced,
or if the cluster does not recover.
"""
import argparse, binascii, itertools, os, pathlib, sys, threading, time
from concurrent.futures import ThreadPoolExecutor

from history import BROKEN, ClusterClient, History
from servers import FIRST_PORT, Client, Server, ours, wait_until

WRITERS, LIMIT = 4, 300


class Cluster:
    def __init__(self, processes: int, cores: int, options: str):
        seeds = " ".join(f"127.0.0.1:{FIRST_PORT + n * cores}" for n in range(processes))
        options = f"--bind 127.0.0.1 --appendonly yes --cluster-secret {os.urandom(20).hex()} --cluster-replicas 1 {options}"
        self.cores, self.since, self.spent = cores, time.monotonic(), {}
        self.servers = [Server(f"{ours(cores=cores)} {options} --cluster-seeds {seeds}", room=cores) for _ in range(processes)]
        self.clients = {port: Client(port, LIMIT) for server in self.servers for port in self.ports(server)}
        self.nodes = [("127.0.0.1", port) for port in self.clients]
        self.numbers, self.done, self.keys = itertools.count(), threading.Event(), []
        self.answered: dict[str, float] = {}

    def ports(self, server: Server) -> range:
        return range(server.port, server.port + self.cores)

    def masters(self, port: int = FIRST_PORT) -> dict[range, int]:
        return {range(first, last + 1): master[1] for first, last, master, *_ in self.clients[port].call("CLUSTER", "SLOTS")}

    def wait_until_up(self) -> None:
        up = {("cluster_state", "ok"), ("cluster_slots_ok", "16384")}
        for port, client in self.clients.items():
            wait_until(f"{port} has no failed master", lambda: up <= client.fields("CLUSTER", "INFO").items(), LIMIT)
            wait_until(f"{port} has a role", lambda: client.info("replication").get("master_link_status") == "up"
                       or port in self.masters(port).values(), LIMIT)

    def report(self, step: str) -> None:
        first, spent = self.servers[0], {server: server.cpu_seconds() for server in self.servers}
        cpu = sum(seconds - self.spent.get(server, 0) for server, seconds in spent.items())
        lines = pathlib.Path(first.log.name).read_text().count("\n")
        print(f"{step:10}{time.monotonic() - self.since:7.1f} s{cpu:7.1f} CPU s   the first process: {first.resident() / 2**20:.0f} MiB "
              f"resident, {len(os.listdir(f'/proc/{first.pid}/fd'))} descriptors, {lines} log lines", flush=True)
        self.since, self.spent = time.monotonic(), spent

    def write(self, keys: list[History]) -> None:
        """A write counts if a replica confirms it, or if it was sent when no more process is going to be killed."""
        client = ClusterClient(self.nodes, timeout=30)
        for history in itertools.cycle(keys):
            if self.done.wait(0.005):
                return
            number, is_safe = b"%d" % next(self.numbers), len(self.clients) < len(self.nodes)
            if answer := client.call("APPEND", history.key, number + b" "):
                try:
                    if is_safe or client.connections[answer[1].node].call("WAIT", 1, 100):
                        history.wrote(number, answer[1])
                        self.answered[history.key] = answer[1].sent
                except (*BROKEN, RuntimeError):
                    client.connections.pop(answer[1].node)

    def serve(self, seconds: float) -> None:
        end = time.monotonic() + seconds
        wait_until("each shard takes writes", lambda: all(self.answered.get(history.key, 0) > end for history in self.keys), LIMIT)

    def lose_one(self) -> None:
        victim = self.servers.pop()
        victim.stop()
        self.clients = {port: client for port, client in self.clients.items() if port not in self.ports(victim)}
        wait_until("its masters are replaced", lambda: set(self.masters().values()) <= self.clients.keys(), LIMIT)

    def check(self) -> None:
        client = ClusterClient([node for node in self.nodes if node[1] in self.clients], timeout=30)
        for history in self.keys:
            value, reply = client.call("GET", history.key) or sys.exit(f"{history.key} cannot be read")
            if findings := history.judge(value, reply):
                sys.exit("\n".join(map(": ".join, findings)))
            if len(set(value.split())) != len(value.split()):
                sys.exit(f"{history.key} has a write twice")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    for name, default in ("processes", 10), ("cores", 32), ("seconds", 20), ("options", ""):
        parser.add_argument(f"--{name}", type=type(default), default=default, help=f"default: {default!r}")
    args = parser.parse_args()
    cluster = Cluster(args.processes, args.cores, args.options)
    try:
        cluster.wait_until_up()
        cluster.report("forming")
        before = cluster.masters()
        tags = (next(n for n in itertools.count() if binascii.crc_hqx(b"%d" % n, 0) % 16384 in slots) for slots in before)
        cluster.keys = [History(f"{{{tag}}}") for tag in tags]
        time.sleep(args.seconds)
        cluster.report("idle")
        with ThreadPoolExecutor(WRITERS) as pool:
            writers = [pool.submit(cluster.write, cluster.keys[n::WRITERS]) for n in range(WRITERS)]
            try:
                cluster.serve(args.seconds)
                cluster.report("load")
                cluster.lose_one()
                cluster.report("failover")
                cluster.serve(args.seconds)
                cluster.report("one down")
            finally:
                cluster.done.set()
        for writer in writers:
            writer.result()
        cluster.wait_until_up()
        cluster.check()
        if replaced := set(before.values()) & cluster.clients.keys() - set(cluster.masters().values()):
            sys.exit(f"masters that had not failed were replaced: {sorted(replaced)}")
    except (Exception, SystemExit):
        for server in cluster.servers:
            print(f"== {server.port}", *pathlib.Path(server.log.name).read_text().splitlines()[-20:], sep="\n", flush=True)
        raise
    print(f"all {sum(len(history.acknowledged) for history in cluster.keys)} confirmed writes are there, each once")


if __name__ == "__main__":
    main()
