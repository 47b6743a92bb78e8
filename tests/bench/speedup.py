#!/usr/bin/env python3
"""What applications cost on the ingress with an AOF and a replica, and a model of what a CPU for each core would gain.

The workloads are those of `ringmaster-bench scale -t applications --production`, which measures the gain on a large machine.
This program needs two CPUs. A server reaches its limit when requests wait at every core, so the master gets one CPU, which it
must use up, and the replica and the generator get another. With --share-cpus, the cores take the CPUs from the generator and
wake up for nearly every request instead. All figures are the master's:

  us, wakes   CPU microseconds and context switches per operation
  floor       with --floor, the same for a server that only passes requests between its threads (`tests/examples/floor.rs`).
              Build it with `cargo build --release -p tests --example floor`.
  lock        the time for which the coordinator lock was held, as a share of the CPU time. It is wall time, so it is too high
              if threads wait for a CPU.
  stream      the same for the lock of the replication stream
  busiest     the share of the CPU time on the busiest thread
  model       the time of Valkey's busiest thread, divided by the largest of: these two times, that of the busiest thread,
              and an equal share for each core. It ignores the network and the time for which cores wait for each other.
"""
import argparse, os, re, resource, shlex, urllib.request

from servers import RELEASE, Generator, Server, production

WORKLOADS = ["web-cache", "limiters", "list-jobs", "acked-jobs", "script-jobs", "tagged-jobs"]


def lock_seconds(server) -> list[float]:
    """For how long the coordinator lock and that of the stream have been held."""
    page = urllib.request.urlopen(f"http://127.0.0.1:{server.last_port}/metrics").read().decode()
    names = ["coordinator", "replication"]
    return [sum(map(float, re.findall(rf"^ringmaster_{name}_lock_seconds_total.* (\S+)$", page, re.M))) for name in names]


def measure(server, workload, options, held=lambda server: []):
    """Per operation: CPU time, context switches, the times under the locks, and the time of the busiest thread. Also that thread's name."""
    def load(more):
        line = f"-t {shlex.quote(workload)} --fail-if errors>0 --cluster no --timeout 60s -c {options.connections} {more}"
        return Generator(server.client_port, line, options.cpus[1]).result()["counts"]["answered"]

    server.client.call("FLUSHALL", "SYNC")
    load(f"-n {options.connections}" + " --preload" * (workload == "web-cache"))
    serial, before, cpu = held(server), server.threads(), server.cpu_seconds()
    done = load(f"-D {options.seconds}s")
    cpu = server.cpu_seconds() - cpu
    times, switches = (new - old for new, old in zip(server.threads(), before))
    (name, _), busiest = times.most_common(1)[0]
    if server.client.call("WAIT", 1, 60_000) < 1:
        raise SystemExit(f"{workload}: the replica has not kept up")
    serial = [(new - old) * 1e6 / done for new, old in zip(held(server), serial)]
    return cpu * 1e6 / done, switches.total() / done, serial, busiest / 1e3 / done, name


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--cores", type=int, default=32)
    parser.add_argument("--connections", type=int, default=1024)
    parser.add_argument("--seconds", type=float, default=6, help="for each workload and server")
    parser.add_argument("--scripts", default="tagged", help="the value of ingress-parallel-scripts")
    parser.add_argument("--share-cpus", action="store_true")
    parser.add_argument("--floor", action="store_true")
    parser.add_argument("workloads", nargs="*", default=WORKLOADS, help=" ".join(WORKLOADS))
    options = parser.parse_args()
    options.cpus = [None if options.share_cpus else end(os.sched_getaffinity(0)) for end in (min, max)]
    resource.setrlimit(resource.RLIMIT_NOFILE, resource.getrlimit(resource.RLIMIT_NOFILE)[1:] * 2)
    valkey, _ = production("valkey", cpus=options.cpus)
    ours, _ = production("ours", f"--metrics-port {{last_port}} --ingress-parallel-scripts {options.scripts}", options.cores, options.cpus)
    if options.floor:
        floor = Server(f"{RELEASE}/examples/floor --port {{port}} --dir {{dir}} --cores {options.cores}", options.cpus[0])
        floor.client_port = floor.port
    print(f"{'Valkey: us':>22}  wakes{' floor: us  wakes' * options.floor}  ours: us  wakes    lock  stream  busiest{'':17}model of {options.cores} CPUs")
    for workload in options.workloads:
        their_cpu, their_wakes, _, their_busiest, _ = measure(valkey, workload, options)
        cpu, wakes, (lock, stream), busiest, name = measure(ours, workload, options, lock_seconds)
        least = "%10.1f%7.2f" % measure(floor, workload, options)[:2] if options.floor else ""
        gain = their_busiest / max(lock, stream, busiest, cpu / options.cores)
        print(f"{workload:12}{their_cpu:10.1f}{their_wakes:7.2f}{least}{cpu:10.1f}{wakes:7.2f}{lock / cpu:8.1%}{stream / cpu:8.1%}{busiest / cpu:9.1%}"
              f" {name:16}{gain:.2f} x Valkey", flush=True)


if __name__ == "__main__":
    main()
