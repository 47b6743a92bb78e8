#!/usr/bin/env python3
"""Upgrades a cluster from an earlier release under load, one machine at a time, and checks every acknowledged write.

Three processes of two cores stand for the machines. Each gets SIGTERM, and starts again from its files with the new binary.
After each, all replicas are promoted, so that both versions are masters and replicas of each other. The seed chooses the
replication mode, the persistence and the order, but does not control timing.

Ends with 1 if a write is lost or applied twice, or if the cluster does not recover. It then prints the end of each log.
"""
import argparse, itertools, pathlib, random, sys, threading
from concurrent.futures import ThreadPoolExecutor

from history import ClusterClient, History
from servers import Server, ours, wait_until
from shards import ask, create, is_master, wait_until_whole

PERSISTENCE = ["--appendonly yes", "--appendonly yes --appendfsync always", "--save '3600 1'"]
WRITERS, KEYS_PER_SHARD = 6, 20


class Cluster:
    def __init__(self, binary: str, options: str, is_synchronous: bool):
        self.options, self.is_synchronous = options, is_synchronous
        self.machines = [Server(f"{ours(binary, 2)} {options}") for _ in range(3)]
        self.shards = [(("127.0.0.1", self.machines[at].port), ("127.0.0.1", self.machines[at - 1].port + 1)) for at in range(3)]
        self.nodes = [node for shard in self.shards for node in shard]
        self.keys = [[History(f"{{{tag}}}{n}") for n in range(KEYS_PER_SHARD)] for tag in create(self.shards)]
        self.numbers, self.done = itertools.count(), threading.Event()

    def write(self, keys: list[History]) -> None:
        client = ClusterClient(self.nodes, timeout=10)
        while not self.done.wait(0.002):
            history, number = random.choice(keys), b"%d" % next(self.numbers)
            if answer := client.call("APPEND", history.key, number + b" "):
                history.wrote(number, answer[1])

    def written(self) -> list[int]:
        return [sum(len(history.acknowledged) for history in keys) for keys in self.keys]

    def check(self, step: str) -> None:
        """Waits until the cluster is whole and each shard has taken more writes, and then reads all keys."""
        print(step, flush=True)
        wait_until_whole(self.shards)
        for node in self.nodes if self.is_synchronous else []:
            wait_until(f"{node} is in sync", lambda: b"synchronous_replication:ok" in ask(node, "CLUSTER", "INFO"))
        before, client = self.written(), ClusterClient(self.nodes, timeout=10)
        if not self.done.is_set():
            wait_until("each shard takes writes", lambda: all(now > then + 100 for now, then in zip(self.written(), before)))
        for history in itertools.chain(*self.keys):
            value, reply = client.call("GET", history.key) or sys.exit(f"{history.key} cannot be read")
            if findings := history.judge(value, reply):
                sys.exit("\n".join(map(": ".join, findings)))
            if value and len(set(value.split())) != len(value.split()):
                sys.exit(f"{history.key} has a write twice")

    def upgrade(self, machine: Server, binary: str) -> None:
        machine.process.terminate()
        if status := machine.process.wait(120):
            sys.exit(f"the server on {machine.port} has ended with {status}")
        machine.template = f"{ours(binary, 2)} {self.options}"
        machine.start()
        self.check(f"upgraded the server on {machine.port}")
        for replica in [node for node in self.nodes if not is_master(node)]:
            ask(replica, "CLUSTER", "FAILOVER")
            wait_until(f"{replica} is promoted", lambda: is_master(replica))
            self.check(f"promoted {replica[1]}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    for name in "old", "new":
        parser.add_argument(name, type=lambda path: pathlib.Path(path).resolve(), help=f"the {name} binary")
    parser.add_argument("--seed", type=int, default=0)
    args = parser.parse_args()
    is_synchronous = args.seed % 2 == 1
    options = f"{PERSISTENCE[args.seed % 3]} --synchronous-replication {'yes' if is_synchronous else 'no'}"
    cluster = Cluster(args.old, f"{options} --bind 127.0.0.1 --repl-diskless-sync-delay 0", is_synchronous)
    try:
        with ThreadPoolExecutor(WRITERS) as pool:
            writers = [pool.submit(cluster.write, cluster.keys[n % 3]) for n in range(WRITERS)]
            try:
                cluster.check(f"started with {options}")
                for machine in random.Random(args.seed).sample(cluster.machines, 3):
                    cluster.upgrade(machine, args.new)
            finally:
                cluster.done.set()
        for writer in writers:
            writer.result()
        cluster.check("stopped the clients")
    except (Exception, SystemExit):
        for machine in cluster.machines:
            print(f"== {machine.port}", *pathlib.Path(machine.log.name).read_text().splitlines()[-60:], sep="\n", flush=True)
        raise
    print(f"all {sum(cluster.written())} acknowledged writes are there, each once")


if __name__ == "__main__":
    main()
