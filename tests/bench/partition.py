#!/usr/bin/env python3
"""Partitions between three hosts, each with masters and with the replicas of the host before it.

The hosts and the router between them are network namespaces that end with this program. The writers sit on the router
and reach every node at all times. One host is cut off: `whole`; `one-way`, its packets are dropped; `middle`, from its
replicas' host only; `flapping`; `bus`, but not replication; or it is ended by `kill`.

Ends with 1 if Ringmaster loses a write that WAIT 1 confirmed, has two masters of a shard for longer than the node
timeout, or refuses a write at a shard of the other hosts. Needs iproute2, and root or user namespaces.
"""
import argparse, tempfile, time

from hosts import PORT, Host, become_router, cut_off
from servers import median, ours, peer, wait_until
from shards import Writer, ask, create, is_master, longest_gap, lost, stop, wait_for_writes, wait_until_whole

CUTS = ["whole", "one-way", "middle", "flapping", "bus", "kill"]


def one_round(cut, hosts, shards, keys, restart, timeout):
    """Cuts the first host off. Returns the figures."""
    for master, _ in shards:  # Back to the first roles.
        while not is_master(master):
            ask(master, "CLUSTER", "FAILOVER")
            end = time.monotonic() + 6
            wait_until("the order is over", lambda: is_master(master) or time.monotonic() > end)
    wait_until_whole(shards)
    plain, confirmed = ([[Writer(node, key, confirms) for node in shard] for shard, key in zip(shards, keys)] for confirms in (False, True))
    hit = [pair for pair in plain if pair[0].address[0] == hosts[0].ip]
    others = [pair for pair in plain if pair not in hit]
    wait_for_writes(plain + confirmed)
    begun = time.monotonic()
    if cut == "kill":
        hosts[0].kill()
        wait_for_writes([[new] for _, new in hit])
        restart(hosts[0])
    elif cut in ("flapping", "middle"):
        for share in [0.4, 0.8, 1.2, 0.6] if cut == "flapping" else [2]:
            with cut_off(cut, *hosts):
                time.sleep(share * timeout)
            time.sleep(timeout / 4)
    else:
        with cut_off(cut, *hosts):
            wait_until("the masters are replaced and have stopped", lambda: all(new.times and old.refused for old, new in hit))
    wait_until_whole(shards)
    wait_for_writes(plain + confirmed)
    stop(plain + confirmed)
    return {
        "replaced after": max((new.times[0] - begun for _, new in hit if new.times), default=None),
        "two masters": max([0] + [old.times[-1] - new.times[0] for old, new in plain if new.times]),
        "gap elsewhere": max(map(longest_gap, others)),
        "refused elsewhere": sum(master.refused for master, _ in others),
        "confirmed and lost": sum(map(lost, confirmed)),
    }


def measure(server, hosts, top, options):
    def start(host):
        nodes = 2 * options.masters
        host.start([ours(cores=nodes)] if server == "ours" else [peer(server)] * nodes, top,
                   f"--cluster-node-timeout {options.timeout}" + " --cluster-role-balance off" * (server == "ours"))
    for host in hosts:
        start(host)
    shards = [((hosts[i].ip, PORT + core), (hosts[(i + 1) % 3].ip, PORT + options.masters + core))
              for i in range(3) for core in range(options.masters)]
    keys, rounds, timeout = create(shards), [], options.timeout / 1000
    for number in range(options.rounds):
        for cut in options.cuts:
            rounds.append(one_round(cut, hosts[number % 3:] + hosts[:number % 3], shards, keys, start, timeout))
            figures = ", ".join(f"{name} {round(value, 2)}" for name, value in rounds[-1].items() if value is not None)
            print(f"{server}, {cut}: {figures}", flush=True)
    gaps = [figures["gap elsewhere"] for figures in rounds]
    print(f"{server}: gap at the other shards: median {median(gaps):.2f} s, worst {max(gaps):.2f} s", flush=True)
    return not any(r["confirmed and lost"] or r["refused elsewhere"] or r["two masters"] > timeout for r in rounds)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--servers", nargs="+", choices=["ours", "valkey", "redis"], default=["ours", "valkey"])
    parser.add_argument("--cuts", nargs="+", choices=CUTS, default=CUTS)
    parser.add_argument("--rounds", type=int, default=4, help="of each cut")
    parser.add_argument("--masters", type=int, default=1, help="on each host")
    parser.add_argument("--timeout", type=int, default=2000, help="cluster-node-timeout, ms")
    options = parser.parse_args()
    become_router()
    hosts, good = [Host(number) for number in range(3)], True
    for server in options.servers:
        with tempfile.TemporaryDirectory(prefix="bench-") as top:
            try:
                good &= measure(server, hosts, top, options) or server != "ours"
            finally:
                for host in hosts:
                    host.kill()
    raise SystemExit(not good)


if __name__ == "__main__":
    main()
