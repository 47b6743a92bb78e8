#!/usr/bin/env python3
"""CPU, throughput and p99 of GET and SET with and without pipelining, beside valkey-server or another build.

usage: requests.py [--rounds 3] [--only P1,P1c500,P16,P64,P2000] [--scale 1] [--keys 100000] [--peer COMMAND | --bare-ring]

The server runs on CPU 0, redis-benchmark on CPU 1. CPU is the server's own (user and system), which stays comparable on a machine
that does other things too. Both servers take turns; shown are medians and the ratio ours/peer. COMMAND is a server's command with
{port} and {dir}, for instance another build: 'old/ringmaster --port {port} --dir {dir} --bootstrap yes'. --bare-ring takes a
program that only answers (`cargo build --release --example bare_ring`). Many short rounds (--scale 0.1) even out a noisy machine.
"""
import argparse, subprocess

from servers import RELEASE, Server, median, ours, own_all_slots, peer

LOADS = {  # name: pipeline, connections, requests
    "P1": (1, 50, 200_000),
    "P1c500": (1, 500, 200_000),
    "P16": (16, 50, 2_000_000),
    "P64": (64, 50, 4_000_000),
    "P2000": (2000, 10, 4_000_000),  # arrives in pieces that end inside a request
}


def run(server, test, keys, pipeline, connections, requests):
    """Microseconds of CPU for a request, requests a second, and p99 in milliseconds."""
    words = ["taskset", "-c", 1, "redis-benchmark", "-p", server.port, "-t", test, "-P", pipeline, "-c", connections, "-n", requests,
             "-r", keys, "-d", 64, "--csv"]
    before = server.cpu_seconds()
    output = subprocess.run([str(word) for word in words], check=True, capture_output=True, text=True).stdout
    row = [cell.strip('"') for cell in output.strip().splitlines()[-1].split(",")]
    return (server.cpu_seconds() - before) * 1e6 / requests, float(row[1]), float(row[6])


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--only", default=",".join(LOADS))
    parser.add_argument("--peer", help="command of the other server; valkey-server by default")
    parser.add_argument("--binary", help="another binary of ours")
    parser.add_argument("--scale", type=float, default=1)
    parser.add_argument("--keys", type=int, default=100_000)
    parser.add_argument("--bare-ring", dest="peer", action="store_const", const=RELEASE + "/examples/bare_ring {port}")
    options = parser.parse_args()
    servers = [Server(ours(options.binary) + " --bootstrap yes", cpu=0), Server(options.peer or peer("valkey"), cpu=0)]
    if not options.peer:
        own_all_slots(servers[1])
    for server in servers:
        run(server, "set", options.keys, 64, 50, max(10 * options.keys, 100_000))  # so that a GET finds its key
    print("load    test  us CPU/request            requests/s                  p99 ms")
    for name in options.only.split(","):
        pipeline, connections, requests = LOADS[name]
        load = pipeline, connections, int(requests * options.scale)
        for test in ("get", "set"):
            seen = [[run(server, test, options.keys, *load) for server in servers] for _ in range(options.rounds)]
            cells = []
            for figure in range(3):
                own, other = (median(turn[who][figure] for turn in seen) for who in (0, 1))
                cells.append(f"{own:9.3f} / {other:9.3f} = {own / other:4.2f}")
            print(f"{name:7} {test:4}", "  ".join(cells), flush=True)


if __name__ == "__main__":
    main()
