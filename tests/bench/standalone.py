#!/usr/bin/env python3
"""CPU of a pipelined write with one replica: the ingress of two cores, beside a standalone Valkey.

usage: standalone.py [--requests 1000000] [--pipeline 16] [--rounds 5] [--cores 2]

Our replica is an ingress with as many cores. No process is pinned. A round ends when the replica has confirmed all writes.
Rounds alternate; shown are medians, in microseconds of CPU for each SET.
"""
import argparse, os, subprocess

from servers import BENCH, Client, Server, median, ours, peer, wait_until

# A replica that falls behind must not be dropped, because a full sync would be measured.
OPTIONS = "--repl-diskless-sync-delay 0 --client-output-buffer-limit 'replica 0 0 0'"


def thread_seconds(server: Server) -> dict[str, float]:
    """The CPU time of each thread, by its name and ID."""
    seconds = {}
    for thread in os.listdir(f"/proc/{server.pid}/task"):
        try:
            name, stat = (open(f"/proc/{server.pid}/task/{thread}/{file}").read() for file in ("comm", "schedstat"))
        except OSError:
            continue  # it has ended
        seconds[f"{name.strip()} ({thread})"] = int(stat.split()[0]) / 1e9
    return seconds


class Pair:
    """A master and its replica. `port` gives the port on which a server is standalone."""

    def __init__(self, template: str, of_master: str, port):
        self.master = Server(f"{template} {OPTIONS} {of_master}")
        self.port = port(self.master)
        self.replica = Server(f"{template} {OPTIONS} --replicaof 127.0.0.1 {self.port}")
        self.client, replica = Client(self.port), Client(port(self.replica))
        wait_until("the replica follows", lambda: replica.info("replication").get("master_link_status") == "up")

    def seconds(self) -> dict[str, float]:
        master, replica = self.master.cpu_seconds(), self.replica.cpu_seconds()
        return {"master": master, "replica": replica, "both": master + replica, **thread_seconds(self.replica)}

    def cost(self, options) -> dict[str, float]:
        before = self.seconds()
        words = [BENCH, "-q", "-p", self.port, "--cluster", "no", "-c", 50, "-P", options.pipeline, "-n", options.requests,
                 "-r", 100_000, "-d", 64, "--command", "SET __key__ __data__"]
        subprocess.run([str(word) for word in words], check=True, stdout=subprocess.DEVNULL)
        self.client.call("SET", "last", 1)
        self.client.call("WAIT", 1, 0)
        cost = {name: (after - before.get(name, 0)) * 1e6 / options.requests for name, after in self.seconds().items()}
        if self.client.info("stats")["sync_full"] != "1":
            raise SystemExit("the replica needed another full sync")
        return cost


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--requests", type=int, default=1_000_000)
    parser.add_argument("--pipeline", type=int, default=16)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--cores", type=int, default=2)
    options = parser.parse_args()
    pairs = [Pair(ours(cores=options.cores) + " --ingress-port {other_port}", "--bootstrap yes", lambda server: server.other_port),
             Pair(peer("valkey", "--cluster-enabled no"), "", lambda server: server.port)]
    # The first round creates the keys, and is not counted.
    rounds = [[pair.cost(options) for pair in pairs] for _ in range(1 + options.rounds)][1:]
    own, theirs = ({name: median([cost.get(name, 0) for cost in costs]) for name in costs[-1]} for costs in zip(*rounds))
    for name in ("master", "replica", "both"):
        figure = own.pop(name)
        print(f"{name:8} {figure:.2f} us a write, valkey {theirs[name]:.2f}, ratio {figure / theirs[name]:.2f}")
    print("the threads of our replica:")
    for name, figure in own.items():
        print(f"  {name:28} {figure:.2f} us a write, {figure / sum(own.values()):.0%}")


if __name__ == "__main__":
    main()
