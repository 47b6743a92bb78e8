#!/usr/bin/env python3
"""A large sorted set changes nodes by CLUSTER MIGRATESLOTS while it is written: ours beside Valkey.

usage: busy_key.py [--members 1500000] [--rate 20000] [--only valkey,ours]

Two processes of one core. The generator sends ZINCRBY to the set at a steady rate. Shown are the outcome and the time of the
move, and the latency of these writes.
"""
import argparse, json, subprocess, tempfile, time

from servers import BENCH, Server, ours, peer, wait_until

KEY, SLOT = "foo", 12182
FILL = "for i = ARGV[1], ARGV[2] do redis.call('ZADD', KEYS[1], i, 'member:' .. i) end"


def pair(template):
    target, source = servers = [Server(template) for _ in range(2)]
    for epoch, (server, first) in enumerate(zip(servers, (0, 8192)), 1):
        server.client.call("CLUSTER", "ADDSLOTSRANGE", first, first + 8191)
        server.client.call("CLUSTER", "SET-CONFIG-EPOCH", epoch)
    target.client.call("CLUSTER", "MEET", "127.0.0.1", source.port)
    for server in servers:
        wait_until("the cluster is up", lambda: b"cluster_state:ok" in server.client.call("CLUSTER", "INFO"))
    return source, target


def state(source):
    job = source.client.call("CLUSTER", "GETSLOTMIGRATIONS")[0]
    return dict(zip(job[::2], job[1::2]))[b"state"].decode()


def measure(name, template, options):
    source, target = pair(template)
    for first in range(0, options.members, 50_000):
        source.client.call("EVAL", FILL, 1, KEY, first, min(first + 50_000, options.members) - 1)
    with tempfile.NamedTemporaryFile(suffix=".json") as file:
        words = [BENCH, "-q", "-p", source.port, "--cluster", "yes", "-c", 10, "--rate", options.rate, "--duration", "1h",
                 "--command", f"ZINCRBY {KEY} 1 counted", "--json", file.name]
        generator = subprocess.Popen([str(word) for word in words], stdout=subprocess.DEVNULL)
        wait_until("the writes have begun", lambda: source.client.call("ZSCORE", KEY, "counted"))
        begun = time.monotonic()
        source.client.call("CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", SLOT, SLOT, "NODE", target.client.call("CLUSTER", "MYID"))
        wait_until("it ends", lambda: state(source) in ("success", "failed"), 600)
        took = time.monotonic() - begun
        time.sleep(1)
        generator.send_signal(2)
        generator.wait()
        run = json.load(open(file.name))["runs"][0]
    print(f"{name:8} {state(source)} after {took:.2f} s; writes: p50 {run['latency']['p50']:.1f} ms, "
          f"max {run['latency']['max']:.0f} ms, errors {run['errors'] or 0}", flush=True)
    for server in (source, target):
        server.stop()


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--members", type=int, default=1_500_000)
    parser.add_argument("--rate", type=int, default=20_000, help="writes a second")
    parser.add_argument("--only", default="valkey,ours")
    options = parser.parse_args()
    for name in options.only.split(","):
        measure(name, ours() if name == "ours" else peer(name), options)


if __name__ == "__main__":
    main()
