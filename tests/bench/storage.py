#!/usr/bin/env python3
"""The data files of a two-core process, compared with Valkey and with another build.

usage: storage.py snapshots [--gigabytes 2] [--rounds 3] [--before BINARY]
       storage.py aof [--rounds 5] [--before BINARY]

snapshots: the time of SAVE and of BGSAVE, the share of the files that is then in the page cache, the p99.9 latency of
5,000 writes per second during BGSAVE, and the time of a start, both right after a save and with nothing in the page cache.
aof: the rate and the CPU time of SET on the ports of the cores and on the ingress, and of a transaction on two cores.

The servers take turns in each round, and the medians are printed. The files are in $TMPDIR, which must be on a disk.
"""
import argparse, collections, glob, json, os, subprocess, tempfile, threading, time

from servers import BENCH, Client, Server, fill, median, ours, peer, wait_until

INGRESS = " --bootstrap yes --ingress-port {other_port}"


def generate(port, *words):
    """The result of one run of the load generator."""
    with tempfile.NamedTemporaryFile(suffix=".json") as file:
        subprocess.run([str(word) for word in [BENCH, "-q", "-p", port, "--json", file.name, *words]], check=True, stdout=subprocess.DEVNULL)
        return json.load(open(file.name))["runs"][0]


def timed(work):
    begun = time.monotonic()
    work()
    return time.monotonic() - begun


def serves(port):
    try:
        return Client(port).call("EXISTS", "a", "b") == 0
    except (OSError, EOFError, RuntimeError):
        return False


def start(template):
    """A server, and the port on which it has all keys."""
    server = Server(template)
    port = server.other_port if "--ingress-port" in template else server.port
    wait_until("it serves", lambda: serves(port))
    return server, port


def dumps(server):
    return glob.glob(f"{server.folder}/**/dump.rdb", recursive=True)


def cached_percent(server):
    resident = subprocess.run(["fincore", "-nb", "-o", "RES", *dumps(server)], check=True, capture_output=True).stdout
    return 100 * sum(map(int, resident.split())) / sum(map(os.path.getsize, dumps(server)))


def restart(server, port, is_cold):
    server.stop(keep=True)
    for path in dumps(server) if is_cold else []:
        with open(path) as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    return timed(lambda: (server.start(), wait_until("it has loaded", lambda: serves(port))))


def snapshot_round(server, port, keys):
    client, figures, during = Client(port), {}, {}

    def save_in_background():
        client.call("BGSAVE")
        wait_until("it has saved", lambda: client.info("persistence")["rdb_bgsave_in_progress"] == "0")

    figures["SAVE, s"] = timed(lambda: client.call("SAVE"))
    figures["BGSAVE, s"] = timed(save_in_background)
    figures["cached after a save, %"] = cached_percent(server)
    words = ["--cluster", "no", "-c", 20, "-r", keys, "-d", 1000, "--key-size", 14, "--key-prefix", "key:", "--rate", 5000,
             "--command", "SET __key__ __data__", "--duration", "8s"]
    load = threading.Thread(target=lambda: during.update(generate(port, *words)))
    load.start()
    # Saves follow each other, so that a fast one does not leave most requests undisturbed.
    times = [timed(save_in_background) for _ in iter(load.is_alive, False)]
    figures["BGSAVE under load, s"], figures["p99.9 during BGSAVE, ms"] = times[0], during["latency"]["p999"]
    figures["start after a save, s"] = restart(server, port, False)
    figures["start with an empty cache, s"] = restart(server, port, True)
    figures["cached after a start, %"] = cached_percent(server)
    return figures


def snapshots(options):
    keys = int(options.gigabytes * (1 << 30) / 1000)
    templates = {"direct": ours(cores=2) + INGRESS, "buffered": ours(cores=2) + INGRESS + " --storage-io buffered"}
    if options.before:
        templates["before"] = ours(options.before, 2) + INGRESS
    templates["valkey"] = peer("valkey", "--cluster-enabled no")
    servers = {name: start(template) for name, template in templates.items()}
    for _, port in servers.values():
        fill(Client(port), keys, 1000)
    report(options.rounds, {name: lambda one=one: snapshot_round(*one, keys) for name, one in servers.items()})


def aof_round(binary):
    figures = {}
    for policy in ("everysec", "always"):
        server, ingress = start(ours(binary, 2) + INGRESS + f" --appendonly yes --appendfsync {policy} --auto-aof-rewrite-percentage 0")
        loads = {"SET on the cores": (server.port, 50, "yes", "SET __key__ x"), "SET on the ingress": (ingress, 50, "no", "SET __key__ x")}
        for clients in (1, 50):
            # The two keys are on different cores.
            loads[f"MSET on two cores, {clients} clients"] = (ingress, clients, "no", "MSET {a}__key__ x {b}__key__ x")
        for name, (port, clients, is_cluster, command) in loads.items():
            cpu = server.cpu_seconds()
            run = generate(port, "--cluster", is_cluster, "-c", clients, "-r", 10000, "--command", command, "--duration", "1s")
            figures[f"{policy}: {name}, per second"] = run["throughput"]
            figures[f"{policy}: {name}, CPU us"] = 1e6 * (server.cpu_seconds() - cpu) / (run["throughput"] * run["seconds"])
        server.stop()
    return figures


def aof(options):
    binaries = {"ours": None, **({"before": options.before} if options.before else {})}
    report(options.rounds, {name: lambda binary=binary: aof_round(binary) for name, binary in binaries.items()})


def report(rounds, measures):
    table = collections.defaultdict(lambda: collections.defaultdict(list))
    for _ in range(rounds):
        for name, measure in measures.items():
            for what, figure in measure().items():
                table[what][name].append(figure)
    print(f"{'':56}" + "".join(f"{name:>11}" for name in measures))
    for what, figures in table.items():
        print(f"{what:56}" + "".join(f"{median(figures[name]):11.2f}" for name in measures))


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("what", choices=["snapshots", "aof"])
    parser.add_argument("--gigabytes", type=float, default=2)
    parser.add_argument("--rounds", type=int)
    parser.add_argument("--before", help="another build of ringmaster")
    options = parser.parse_args()
    options.rounds = options.rounds or {"snapshots": 3, "aof": 5}[options.what]
    {"snapshots": snapshots, "aof": aof}[options.what](options)
