#!/usr/bin/env python3
"""What `synchronous-replication yes` costs: compared with the default mode, and with Valkey and WAIT 1 after each write.

One master core with one replica, and 50 connections. The program measures SETs a second and CPU time per write, the
latency of a lone write, and the time from kill -9 of a master until its successor acknowledges a write. The systems
take turns, and each ratio is the median of the ratios of the rounds.

The master, the replica and the generator have a CPU each. On two CPUs, the replica shares that of the generator.
"""
import argparse, collections, os, time

from servers import Generator, Server, median, ours, peer, wait_until
from shards import Writer, ask, create, is_master, stop, wait_for_writes, wait_until_whole

SYSTEMS = ["synchronous", "default", "valkey"]
LABELS = {"synchronous": "synchronous", "default": "default", "valkey": "valkey, WAIT 1"}
MASTER_CPU, REPLICA_CPU, GENERATOR_CPU = (sorted(os.sched_getaffinity(0)) + [max(os.sched_getaffinity(0))] * 2)[:3]
SET, SET_AND_WAIT = "-t writes", "--verify --reads 0 --wait 1 --wait-limit 5s"
Figures = dict[tuple[str, str], list[float]]  # The values of the rounds, by figure and system.


def template(system: str, options: argparse.Namespace) -> str:
    mode = "--synchronous-replication yes" if system == "synchronous" else ""
    return f"{peer('valkey') if system == 'valkey' else ours(options.binary)} --repl-diskless-sync-delay 0 {mode}"


def address(server: Server) -> tuple[str, int]:
    return "127.0.0.1", server.port


def wait_for_guarantee(system: str, master: Server) -> None:
    if system == "synchronous":
        wait_until("the guarantee is in force", lambda: b"cluster_synchronous_replication:ok" in ask(address(master), "CLUSTER", "INFO"))


def generate(master: Server, seconds: float, load: str) -> dict:
    return Generator(master.port, f"--cluster no -r 100000 -d 64 -D {seconds} --fail-if errors>0 {load}", GENERATOR_CPU).result()


def measure_writes(system: str, pair: list[Server], seconds: float, figures: Figures) -> None:
    master, write = pair[0], SET_AND_WAIT if system == "valkey" else SET
    for depth in (1, 16):
        wait_for_guarantee(system, master)
        before = [server.cpu_seconds() for server in pair]
        run = generate(master, seconds, f"-c 50 -P {depth} {write}")
        figures[f"SETs a second, pipelines of {depth}", system].append(run["throughput"])
        for role, server, cpu in zip(("master", "replica"), pair, before):
            figures[f"  us of the {role}'s CPU per write, {depth}", system].append((server.cpu_seconds() - cpu) * 1e6 / run["counts"]["answered"])
    # The generator times a write without its WAIT. With one connection, the rate gives the time of both.
    for figure, load in [("us for a lone write", write), ("us for a round trip (PING)", "--command PING")]:
        figures[figure, system].append(1e6 / generate(master, seconds / 2, f"-c 1 {load}")["throughput"])
    if system == "synchronous" and b"cluster_in_sync_replicas:1" not in ask(address(master), "CLUSTER", "INFO"):
        raise SystemExit("the master has gone on without its replica")


def measure_failover(system: str, servers: list[Server], key: int, figures: Figures) -> None:
    """Kills the master of the first shard, and starts it again as the replica."""
    shards = pairs(servers)
    master, replica = sorted(servers[:2], key=lambda server: not is_master(address(server)))
    wait_for_guarantee(system, master)
    writers = [[Writer(address(server), key) for server in (master, replica)]]
    wait_for_writes(writers)
    killed = time.monotonic()
    master.stop(keep=True)
    wait_until("the successor takes writes", lambda: writers[0][1].times)
    figures["ms from kill -9 to the next write", system].append((writers[0][1].times[0] - killed) * 1000)
    stop(writers)
    master.start()
    wait_until_whole(shards)


def pairs(servers: list[Server]) -> list[tuple]:
    return [(address(master), address(replica)) for master, replica in zip(servers[::2], servers[1::2])]


def report(figures: Figures, systems: list[str]) -> None:
    print(f"{'medians':42}" + "".join(f"{LABELS[system]:>16}" for system in systems))
    for figure in dict.fromkeys(figure for figure, _ in figures):
        values = [figures.get((figure, system)) for system in systems]
        print(f"{figure:42}" + "".join(f"{median(v):16.{2 if median(v) < 100 else 0}f}" if v else f"{'-':>16}" for v in values))

    def show(what: str, values: list[float], bound: str = "") -> None:
        if values:
            print(f"{what}: {median(values):.2f} ({min(values):.2f} to {max(values):.2f})" + (bound and f"; the bound is {bound}"))

    def ratios(figure: str, other: str) -> list[float]:
        return [a / b for a, b in zip(figures[figure, "synchronous"], figures[figure, other])]

    print()
    for other, depth, bound in [("default", 16, "at least 0.7"), ("default", 1, ""), ("valkey", 16, "at least 2"), ("valkey", 1, "at least 2")]:
        show(f"synchronous / {LABELS[other]}, pipelines of {depth}", ratios(f"SETs a second, pipelines of {depth}", other), bound)
    lone = zip(figures["us for a lone write", "synchronous"], figures["us for a lone write", "default"], figures["us for a round trip (PING)", "default"])
    show("round trips that a lone write takes more", [(slow - fast) / trip for slow, fast, trip in lone], "at most 1")
    for system in ("synchronous", "default"):
        show(f"seconds for a failover, {system}", [ms / 1000 for ms in figures["ms from kill -9 to the next write", system]], "below 1")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--systems", nargs="+", choices=SYSTEMS, default=SYSTEMS)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=2, help="of each measurement of a rate")
    parser.add_argument("--binary", type=os.path.abspath, help="of Ringmaster, instead of the release build")
    options = parser.parse_args()
    figures: Figures = collections.defaultdict(list)

    shard = {system: [Server(template(system, options), cpu) for cpu in (MASTER_CPU, REPLICA_CPU)] for system in options.systems}
    for pair in shard.values():
        create(pairs(pair))
    for _ in range(options.rounds):
        for system, pair in shard.items():
            measure_writes(system, pair, options.seconds, figures)
    for server in sum(shard.values(), []):
        server.stop()

    # An election needs three masters.
    clusters = {system: [Server(template(system, options)) for _ in range(6)] for system in options.systems if system != "valkey"}
    keys = {system: create(pairs(servers))[0] for system, servers in clusters.items()}
    for _ in range(options.rounds):
        for system, servers in clusters.items():
            measure_failover(system, servers, keys[system], figures)
    report(figures, options.systems)


if __name__ == "__main__":
    main()
