#!/usr/bin/env python3
"""Counts lost writes and stale reads under random faults and resharding, with plain clients that do not use WAIT.

The systems run side by side and get the same faults: Ringmaster with `synchronous-replication yes`, Ringmaster in its
default mode, and Valkey. Each has three hosts in network namespaces, with a master and a replica on every host. All use
`appendfsync always`, so that no combination of faults destroys every copy of a write.

A round has one fault, or two that overlap: `kill` and restart; `pause` by SIGSTOP; `failover` by order; or a partition
(`whole`, `one-way`, `middle`, `bus`: see partition.py). The seed chooses the faults, but does not control timing.

Ends with 1 if the synchronous mode loses a write, serves a stale read or does not recover. The servers' logs and a list
of all findings stay in the folder that the program names. Needs iproute2, and root or user namespaces.
"""
import argparse, collections, contextlib, multiprocessing, os, random, shutil, signal, tempfile, threading, time
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from history import LOST, STALE, UNDONE, Address, ClusterClient, History, Load, clock
from hosts import PORT, Host, become_router, cut_off
from resharding import ATOMIC, BY_KEY, JOINED, Resharder
from servers import LIBC, ours, peer, wait_until
from shards import ask, create, is_master, wait_until_whole

SYSTEMS = ["synchronous", "default", "valkey"]
FAULTS = ["kill", "pause", "failover", "whole", "one-way", "middle", "bus"]
WRITES, READS, REPLACED, STUCK = "acknowledged writes", "reads", "masters replaced", "rounds without recovery"
FAILURES = [LOST, UNDONE, STALE, STUCK]
DIRECTIVES = ("--appendonly yes --appendfsync always --cluster-replica-validity-factor 0 --cluster-allow-replica-migration no "
              "--cluster-require-full-coverage no")
CHECKED_ROUNDS = 2  # A key is written in one round, and checked after so many: a later fault may still lose it.
PATIENCE = 30  # Seconds for each step of a recovery.
PR_SET_PDEATHSIG = 1


class Fault(NamedTuple):
    """Times are in node timeouts. A fault ends early if it has led to a failover."""
    kind: str
    host: int
    start: float
    length: float


def plan(choice: random.Random, kinds: list[str]) -> list[Fault]:
    def fault(start: float, host: int) -> Fault:
        return Fault(choice.choice(kinds), host, start, choice.uniform(0, 1.2) if choice.random() < 0.4 else 2.5)
    first = fault(choice.uniform(0.1, 0.3), choice.randrange(3))
    if choice.random() < 0.7:
        return [first]
    second = fault(first.start + choice.uniform(0, min(first.length, 1.3)), choice.randrange(3))
    return [first] if second[:2] == first[:2] else [first, second]


class Cluster:
    """One system under load. Shard i has its master on host i and its replica on the next, whenever a round begins."""

    def __init__(self, system: str, hosts: list[Host], folder: str, options: argparse.Namespace):
        self.system, self.hosts, self.folder, self.options = system, hosts, folder, options
        self.shards = [((hosts[i].ip, PORT), (hosts[(i + 1) % 3].ip, PORT + 1)) for i in range(3)]
        self.counts, self.events, self.findings = collections.Counter(), [], []
        self.starter = ThreadPoolExecutor(1)  # A server ends with the thread that has started it.
        for host in hosts:
            self.start(host)
        create(self.shards)
        self.resharder = Resharder(self.shards)
        self.keys = collections.deque([self.new_keys("first")])
        self.load = Load(self.shards, lambda shard: [self.keys[-1][tag] for tag in self.resharder.tags_of(shard)])
        self.auditor = ClusterClient(self.load.nodes, timeout=5)

    def start(self, host: Host) -> None:
        templates = [peer("valkey")] * 2 if self.system == "valkey" else [ours(self.options.binary, cores=2)]
        mode = "--synchronous-replication yes" if self.system == "synchronous" else ""
        directives = f"{DIRECTIVES} --cluster-node-timeout {self.options.timeout} {mode}"
        self.starter.submit(host.start, templates, self.folder, directives).result()

    def stop(self) -> collections.Counter:
        for host in self.hosts:
            host.kill()
        self.load.stop()
        for keys in self.keys:
            self.count(keys)
        return self.counts + self.resharder.counts

    def new_keys(self, name: object) -> dict[str, History]:
        return {tag: History(f"{{{tag}}}{name}") for tag in self.resharder.homes}

    def count(self, keys: dict[str, History]) -> None:
        for history in keys.values():
            self.counts.update({WRITES: len(history.acknowledged), READS: history.reads})

    def masters(self) -> list[Address]:
        return [max(shard, key=self.load.served.__getitem__) for shard in self.shards]

    @contextlib.contextmanager
    def broken(self, kind: str, number: int):
        host = self.hosts[number]
        if kind == "kill":
            host.kill()
            yield
            self.start(host)
        elif kind == "pause":
            host.signal(signal.SIGSTOP)
            yield
            host.signal(signal.SIGCONT)
        elif kind == "failover":
            ask(self.shards[number][1], "CLUSTER", "FAILOVER")
            yield
        else:
            with cut_off(kind, *self.hosts[number:], *self.hosts[:number]):
                yield

    def strike(self, fault: Fault) -> None:
        timeout, successor = self.options.timeout / 1000, self.shards[fault.host][1]
        time.sleep(fault.start * timeout)
        begun = time.monotonic()
        with self.broken(fault.kind, fault.host):
            end = begun + fault.length * timeout
            wait_until("the fault is over", lambda: time.monotonic() > end or self.load.served[successor] > begun)
            if self.load.served[successor] > begun:
                self.counts[REPLACED] += 1
                time.sleep(0.2)  # The old master's clients get their chance beside the new one's.
        self.events.append(f"{clock(begun)} {fault.kind} of {self.hosts[fault.host].ip} until {clock(time.monotonic())}")

    def recover(self) -> None:
        def is_whole() -> bool:
            with contextlib.suppress(SystemExit):
                wait_until_whole(self.shards, 5)
                return True
            self.resharder.join_split_shards()
            return False
        wait_until("the cluster is whole", is_whole, PATIENCE)

    def prepare(self) -> None:
        """Restores the first roles, so that every host has one vote, and waits for the guarantee."""
        for master, _ in self.shards:
            def leads() -> bool:
                if not is_master(master) and ask(master, "CLUSTER", "FAILOVER"):
                    end = time.monotonic() + 6
                    wait_until("the order is over", lambda: is_master(master) or time.monotonic() > end)
                return is_master(master)
            wait_until("the first master is back", leads, PATIENCE)
        wait_until_whole(self.shards, PATIENCE)
        mark = b"cluster_synchronous_replication:ok" if self.system == "synchronous" else b"cluster_state:ok"
        now = time.monotonic()
        for master, _ in self.shards:
            wait_until("the guarantee is in force", lambda: mark in ask(master, "CLUSTER", "INFO"), PATIENCE)
            wait_until("every master takes writes", lambda: self.load.served[master] > now, PATIENCE)

    def insist(self, *words: str):
        answers = []
        wait_until(f"an answer to {words}", lambda: answers.append(self.auditor.call(*words)) or answers[-1], PATIENCE)
        return answers[-1]

    def audit(self) -> None:
        for keys in self.keys:
            for history in keys.values():
                self.findings += history.judge(*self.insist("GET", history.key))
        if len(self.keys) >= CHECKED_ROUNDS:
            for history in self.keys[0].values():
                self.insist("DEL", history.key)
            self.count(self.keys.popleft())

    def play(self, number: int) -> None:
        choice, done = random.Random(f"{self.options.seed} {number}"), threading.Event()
        faults = plan(choice, self.options.faults)
        self.keys.append(self.new_keys(number))
        with ThreadPoolExecutor(3) as threads:
            mover = threads.submit(self.resharder.run, choice.getrandbits(32), self.masters, done)
            try:
                list(threads.map(self.strike, faults))
            finally:
                done.set()
            mover.result()
        self.recover()
        self.resharder.finish(done, PATIENCE)
        self.prepare()
        self.audit()

    def report(self, number: int) -> None:
        """Writes the round to the system's list of rounds, and prints what it has found."""
        found = collections.Counter(kind for kind, _ in self.findings)
        self.counts += found
        head = f"{self.system}, round {number}: " + (", ".join(f"{kind} {count}" for kind, count in found.items()) or "nothing found")
        faults, findings = sorted(self.events), [f"{kind}: {text}" for kind, text in self.findings]
        with open(os.path.join(self.folder, "rounds"), "a") as file:
            print(head, *sorted(faults + self.resharder.log), *findings, sep="\n  ", file=file)
        if found:
            print("\n  ".join([head, *faults, *findings[:20 if self.system == "synchronous" else 1]]), flush=True)
        self.events, self.findings, self.resharder.log = [], [], []


def measure(system: str, top: str, options: argparse.Namespace) -> collections.Counter:
    LIBC.prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
    hosts = [Host(3 * SYSTEMS.index(system) + number) for number in range(3)]
    counts, number, begun = collections.Counter(), 0, time.monotonic()
    while number < options.rounds:  # A cluster that does not recover is replaced by a new one.
        cluster = Cluster(system, hosts, os.path.join(top, f"{system}-from-round-{number + 1}"), options)
        cluster.prepare()
        while number < options.rounds and not cluster.counts[STUCK]:
            number += 1
            try:
                cluster.play(number)
            except SystemExit as error:
                cluster.findings.append((STUCK, str(error)))
                cluster.resharder.log += [f"view of {node}:\n{ask(node, 'CLUSTER', 'NODES').decode()}" for node in cluster.load.nodes]
            cluster.report(number)
            if number % 20 == 0:
                print(f"{system}: {number} rounds in {time.monotonic() - begun:.0f} s", flush=True)
        counts += cluster.stop()
    return counts


def measure_in_worker(*arguments) -> collections.Counter:
    try:
        return measure(*arguments)
    except SystemExit as error:  # The pool would wait for ever for a worker that exits.
        raise RuntimeError(f"{arguments[0]}: {error}") from None


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--systems", nargs="+", choices=SYSTEMS, default=SYSTEMS)
    parser.add_argument("--faults", nargs="+", choices=FAULTS, default=FAULTS)
    parser.add_argument("--rounds", type=int, default=300)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--timeout", type=int, default=1000, help="cluster-node-timeout, ms")
    parser.add_argument("--binary", type=os.path.abspath, help="of Ringmaster, instead of the release build")
    options = parser.parse_args()
    become_router()
    top = tempfile.mkdtemp(prefix="no-loss-")
    print(f"seed {options.seed}; logs in {top}", flush=True)
    with multiprocessing.get_context("fork").Pool(len(options.systems)) as pool:
        results = dict(zip(options.systems, pool.starmap(measure_in_worker, [(system, top, options) for system in options.systems], 1)))
    print(f"\n{f'{options.rounds} rounds':28}" + "".join(f"{system:>13}" for system in results))
    for figure in [WRITES, READS, REPLACED, ATOMIC, BY_KEY, JOINED, *FAILURES]:
        print(f"{figure:28}" + "".join(f"{counts[figure]:13}" for counts in results.values()))
    failed = [system for system, counts in results.items() if any(counts[figure] for figure in FAILURES)]
    if failed:
        print(f"The logs, and the faults, moves and findings of every round, are in {top}")
    else:
        shutil.rmtree(top)
    raise SystemExit("synchronous" in failed)


if __name__ == "__main__":
    main()
