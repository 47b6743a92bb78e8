"""Starts the servers that a suite expects, on its fixed ports, as Ringmaster or as Valkey."""

import itertools
import subprocess
import sys
import time
from pathlib import Path

from kit.resp import Client, Error

INGRESS_CORES = 4
COMMON = ["bind 127.0.0.1 -::1", "save ''", "enable-debug-command yes", "repl-diskless-sync-delay 0", "repl-ping-replica-period 2"]
THIRDS = [(0, 5460), (5461, 10922), (10923, 16383)]


def until(what: str, condition):
    """The first true result of `condition`. An error of a connection or a command counts as false."""
    deadline, error = time.monotonic() + 120, None
    while time.monotonic() < deadline:
        try:
            if result := condition():
                return result
        except (OSError, EOFError, Error) as raised:
            error = raised
        time.sleep(0.1)
    sys.exit(f"gave up waiting until {what}: {error}")


def connect(port: int, password: str | None) -> Client:
    client = until(f"port {port} is open", lambda: Client(port, decodes=True))
    if password:
        client.call("AUTH", password)
    until(f"port {port} has loaded", lambda: client.info("persistence").get("loading") != "1")
    return client


class Servers:
    """Without `ringmaster`, all servers are Valkey. Sentinels always are."""

    def __init__(self, ringmaster: Path | None, valkey: Path, folder: Path):
        self.ringmaster, self.valkey, self.folder = ringmaster, valkey, folder
        self.core_ports, self.started = itertools.count(11000, INGRESS_CORES), {}

    def start(self, port: int, lines: list[str], password: str | None, sentinel: bool = False) -> None:
        folder = self.folder / str(port)
        folder.mkdir()
        secrets = [f"requirepass {password}", f"masterauth {password}"] if password else []
        if not self.ringmaster and not sentinel:
            # The suites look for `redis_mode` in INFO.
            lines = [*lines, "extended-redis-compatibility yes"]
        (folder / "server.conf").write_text("\n".join([*secrets, *lines, ""]))
        command = [self.valkey, "server.conf", "--sentinel"] if sentinel else [self.ringmaster or self.valkey, "server.conf"]
        with open(folder / "log", "w") as log:
            self.started[port] = subprocess.Popen(command, cwd=folder, stdout=log, stderr=log)

    def standalone(self, port: int, *lines: str, password: str | None = None) -> None:
        own = [f"port {port}"]
        if self.ringmaster:
            own = [f"port {next(self.core_ports)}", f"cores {INGRESS_CORES}", "bootstrap yes"]
            own += [f"ingress-port {port}", "ingress-standalone yes"]
        self.start(port, [*COMMON, *own, *lines], password)
        until(f"port {port} serves", lambda: connect(port, password).call("MGET", *"abcd"))

    def sentinel(self, port: int, *lines: str) -> None:
        self.start(port, [COMMON[0], f"port {port}", *lines], None, sentinel=True)
        connect(port, None)

    def nodes(self, first: int, count: int, *lines: str, password: str | None = None) -> list[Client]:
        """Empty cluster nodes on consecutive ports. Those of Ringmaster are the cores of one process."""
        ports = range(first, first + count)
        for port in ports[:1] if self.ringmaster else ports:
            own = f"cores {count}" if self.ringmaster else "cluster-enabled yes"
            self.start(port, [*COMMON, f"port {port}", own, *lines], password)
        return [connect(port, password) for port in ports]

    def cluster(self, first: int, ranges=THIRDS, replicas: int = 0, password: str | None = None) -> None:
        """A master for each range, and on the next ports a replica for each of the first `replicas` of them."""
        masters = self.nodes(first, len(ranges), password=password)
        followers = self.nodes(first + len(ranges), replicas, password=password)
        for master, slots in zip(masters, ranges):
            master.call("CLUSTER", "ADDSLOTSRANGE", *slots)
        for node in masters[1:] + followers:
            node.call("CLUSTER", "MEET", "127.0.0.1", first)
        for master, replica in zip(masters, followers):
            until("a replica knows its master", lambda: replica.call("CLUSTER", "REPLICATE", master.call("CLUSTER", "MYID")))
        for node in masters + followers:
            listed = lambda: sum(len(shard) - 2 for shard in node.call("CLUSTER", "SLOTS"))
            until("all nodes are listed", lambda: listed() == len(ranges) + replicas)
            until("the cluster is up", lambda: node.fields("CLUSTER", "INFO")["cluster_state"] == "ok")

    def stop(self) -> list[int]:
        """Ends all servers. Returns the ports of those that had crashed."""
        crashed = [port for port, process in self.started.items() if process.poll()]
        for process in self.started.values():
            process.kill()
            process.wait()
        return crashed
