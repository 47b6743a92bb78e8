#!/usr/bin/env python3
"""How long the slots of a master refuse writes after it is killed, in a cluster of three masters with a replica each.

usage: failover.py [--runs 7] [--timeout 5000] [--server ours|redis|valkey] [--pause]

Every node is a process of its own. `--pause` stops the master (SIGSTOP) instead of killing it: its host still answers, and only
silence gives it away.
"""
import argparse, os, signal, subprocess, time

from servers import Client, Server, median, ours, peer, wait_until


def state(server):
    return server.client.call("CLUSTER", "INFO")


def run(options):
    template = ours() if options.server == "ours" else peer(options.server)
    nodes = [Server(f"{template} --cluster-node-timeout {options.timeout}") for _ in range(6)]
    addresses = [f"127.0.0.1:{node.port}" for node in nodes]
    subprocess.run(["redis-cli", "--cluster", "create", *addresses, "--cluster-replicas", "1", "--cluster-yes"], check=True, capture_output=True)
    wait_until("the cluster is up", lambda: all(b"cluster_state:ok" in state(node) for node in nodes))
    victim = nodes[0]
    slot = next(int(line.split()[8].split(b"-")[0]) for line in victim.client.call("CLUSTER", "NODES").splitlines() if b"myself" in line)
    key = next(f"key:{i}" for i in range(10**6) if nodes[1].client.call("CLUSTER", "KEYSLOT", f"key:{i}") == slot)
    wait_until("it has a replica that follows", lambda: b"state=online" in victim.client.call("INFO", "replication"))
    time.sleep(options.timeout / 1000 / 2)
    os.kill(victim.pid, signal.SIGSTOP if options.pause else signal.SIGKILL)
    begun = time.monotonic()
    clients = [Client(node.port) for node in nodes[1:]]
    while True:
        for client in clients:
            try:
                client.call("SET", key, 1)
                taken = time.monotonic() - begun
                for node in nodes:
                    node.stop()
                return taken
            except RuntimeError:  # MOVED to the old master, or CLUSTERDOWN
                pass
        time.sleep(0.005)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--runs", type=int, default=7)
    parser.add_argument("--timeout", type=int, default=5000, help="cluster-node-timeout, ms")
    parser.add_argument("--server", choices=["ours", "redis", "valkey"], default="ours")
    parser.add_argument("--pause", action="store_true")
    options = parser.parse_args()
    taken = []
    for _ in range(options.runs):
        taken.append(run(options))
        print(f"{taken[-1]:.2f} s", flush=True)
    print(f"{options.server}: median {median(taken):.2f} s of {len(taken)}")


if __name__ == "__main__":
    main()
