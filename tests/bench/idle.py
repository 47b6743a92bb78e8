#!/usr/bin/env python3
"""What a server costs, and how fast it replies, when it has almost nothing to do."""
import os, resource, time
from functools import partial

from servers import Client, Server, cluster, compare, form_cluster, ours, run_one_of, template, timed


def cpu_share(servers, seconds):
    before = sum(server.cpu_seconds() for server in servers)
    time.sleep(seconds)
    return (sum(server.cpu_seconds() for server in servers) - before) / seconds


def connect(port, count):
    """Connections that have sent one command."""
    clients = [Client(port) for _ in range(count)]
    for client in clients:
        client.call("PING")
    return clients


def connections(idle=1000, many=10_000, seconds=20.0):
    """The CPU usage of two cores with --idle connections, and the memory of each of --many, compared with Redis."""
    resource.setrlimit(resource.RLIMIT_NOFILE, [resource.getrlimit(resource.RLIMIT_NOFILE)[1]] * 2)
    two = Server(ours(cores=2) + " --bootstrap yes")
    held = connect(two.port, idle // 2) + connect(two.port + 1, idle // 2)
    time.sleep(2)
    print(f"{len(held)} idle connections: {cpu_share([two], seconds):.2%} of a CPU")
    for kind in "ours", "redis":
        held.clear()
        [server] = cluster(f"{template(kind)} --maxclients {many + 100}", 1, cpu=0)
        before, held = server.resident(), connect(server.port, many)
        time.sleep(1)
        print(f"{kind}: {(server.resident() - before) / many:.0f} bytes for each of {many} connections")


def latency(pauses=(0, 5, 20, 100), seconds=2.0, rounds=3, peer="valkey"):
    """The round trip of PING for a single client that pauses for some milliseconds, so that the server sleeps."""
    def measure(server):
        for pause in pauses:
            times, end = [], time.monotonic() + seconds
            while time.monotonic() < end:
                if pause:
                    time.sleep(pause / 1000)
                times.append(timed(server.client.call, "PING") * 1e6)
            for percent in 50, 90:
                yield f"after {pause} ms, p{percent}, us", sorted(times)[len(times) * percent // 100]

    os.sched_setaffinity(0, {1})
    compare(rounds, {kind: partial(measure, *cluster(template(kind), 1, cpu=0)) for kind in ("ours", peer)})


def cores(cores=(2, 8, 32, 64), seconds=10.0):
    """What grows with the number of cores: idle CPU usage, memory, and the CPU time of a single client's GET. All run on CPU 0."""
    def start(count):
        server = Server(ours(cores=count) + " --bootstrap yes --maxmemory 8gb --ingress-port {other_port}", cpu=0, room=2 * count + 2)
        time.sleep(2)
        return partial(measure, server, cpu_share([server], seconds))

    def elsewhere(server):
        """A connection to the ingress that is not on the first core."""
        while True:
            [client] = connect(server.other_port, 1)
            if server.client.info("clients")["connected_clients"] == "1":
                return client

    def measure(server, idle):
        yield "idle, % of a CPU", 100 * idle
        yield "resident, MB", server.resident() / 1e6
        # The key is in slot 0. After a few dozen requests, the connection would move to its core.
        gets = [Client.encode(["GET", 3560])] * 16
        for name, client in ("direct", server.client), ("forwarded", elsewhere(server)):
            before, took = server.cpu_seconds(), timed(client.pipeline, gets, 1)
            yield f"CPU per {name} GET, us", (server.cpu_seconds() - before - idle * took) * 1e6 / len(gets)

    os.sched_setaffinity(0, {0})
    compare(501, {f"{count} cores": start(count) for count in cores})


def bus(nodes=(6, 50, 200), seconds=20.0, node_timeout=15_000, only=("valkey", "ours", "cores")):
    """CPU usage and bus messages of each node of an idle cluster. With `cores`, the nodes are the cores of two or ten processes."""
    def measure(kind):
        for count in nodes:
            each = count // (2 if count < 50 else 10) if kind == "cores" else 1
            command = ours(cores=each) if kind == "cores" else template(kind)
            servers = [Server(f"{command} --cluster-node-timeout {node_timeout}", room=each) for _ in range(count // each)]
            clients = form_cluster([server.port + core for server in servers for core in range(each)])
            time.sleep(node_timeout / 1000)
            sent = lambda: sum(int(client.fields("CLUSTER", "INFO").get("cluster_stats_messages_sent", 0)) for client in clients)
            before = sent()
            yield f"{count} nodes, % of a CPU", 100 * cpu_share(servers, seconds) / len(clients)
            yield f"{count} nodes, messages per second", (sent() - before) / seconds / len(clients)
            for server in servers:
                server.stop()

    compare(1, {kind: partial(measure, kind) for kind in only})


run_one_of(__doc__, connections, latency, cores, bus)
