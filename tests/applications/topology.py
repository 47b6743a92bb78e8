#!/usr/bin/env python3
"""What a cluster of many nodes costs its clients: three Ringmaster processes, or as many Valkey servers as these have cores.

Half of the nodes are replicas. Each library connects, writes to each master, and then only refreshes its slot map, once a
second. Its other settings are the defaults, unless its name ends in `tuned`. asynq uses go-redis. Ringmaster is measured again
after `slot-balance auto` has followed a load that changes every 30 seconds.
"""
import argparse, binascii, collections, os, pathlib, random, re, resource, subprocess, sys, tempfile, time

TESTS = pathlib.Path(__file__).resolve().parents[1]
sys.path[1:1] = [str(TESTS / "bench"), str(TESTS)]
import programs
from library_suites import leave_network
from library_suites.servers import COMMON, Servers, connect, until
from servers import RELEASE

PORT = 7000
LIBRARIES = ["lettuce", "lettuce-tuned", "spring", "jedis", "redisson", "redisson-tuned", "go-redis", "rueidis"]
COMMANDS = ["cluster|slots", "cluster|shards", "cluster|nodes", "cluster|info", "info", "command"]
KEYS = {binascii.crc_hqx(b"%d" % number, 0) % 16384: str(number) for number in range(200_000)}
# With the default, 96 Valkey servers would keep a small machine busy with pings.
PATIENT = "cluster-node-timeout 600000"


def cpu(process):
    return time.clock_gettime(~process.pid << 3 | 2)


def ask_all(nodes, *words):
    for node in nodes.values():
        node.send(node.encode(words))
    return [node.read() for node in nodes.values()]


def form(servers, cores):
    """Returns a connection to each node, by its port."""
    ports, half = range(PORT, PORT + 3 * cores), 3 * cores // 2
    if servers.ringmaster:
        seeds = "cluster-seeds " + " ".join(f"127.0.0.1:{port}" for port in ports[::cores])
        for port in ports[::cores]:
            servers.start(port, [*COMMON, PATIENT, f"port {port}", f"cores {cores}", "cluster-replicas 1", seeds], None)
        nodes = [connect(port, None) for port in ports]
    else:
        # Ready-made files save the minutes in which gossip would form the cluster.
        slots = lambda at: f"{16384 * at // half}-{16384 * (at + 1) // half - 1}"
        role = lambda at: f"master - 0 0 {at + 1} connected {slots(at)}" if at < half else f"slave {at - half:040} 0 0 0 connected"
        for own in ports:
            lines = [f"{at:040} 127.0.0.1:{port}@{port + 10000},,shard-id={at % half:040} {'myself,' * (port == own)}{role(at)}\n"
                     for at, port in enumerate(ports)]
            (servers.folder / f"{own}.conf").write_text("".join(lines) + f"vars currentEpoch {half} lastVoteEpoch 0\n")
            servers.start(own, [*COMMON, PATIENT, f"port {own}", "cluster-enabled yes", f"cluster-config-file ../{own}.conf", "hz 2"], None)
        nodes = [connect(port, None) for port in ports]
    is_listed = lambda node: sum(len(shard) - 2 for shard in node.call("CLUSTER", "SLOTS")) == len(ports)
    for node in nodes:
        until("the cluster is up", lambda: node.fields("CLUSTER", "INFO")["cluster_state"] == "ok")
        until("the replicas have data", lambda: node.info("replication")["master_repl_offset"] != "0")
    # A node lists a replica once a pong has told it the offset.
    for interval in 15_000, 0:
        for node in nodes[::cores if servers.ringmaster else 1]:
            node.call("CONFIG", "SET", "cluster-ping-interval", interval, "repl-ping-replica-period", 10)
        for node in nodes:
            until("all nodes are listed", lambda: is_listed(node))
    return dict(zip(ports, nodes))


def measure_command(node, command, calls=1000):
    """Returns the CPU seconds of one call."""
    before = node.fields("INFO", "stats", "cpu")
    for _ in range(10):
        node.drop_replies(node.encode(command.split("|")) * (calls // 10))
    after = node.fields("INFO", "stats", "cpu")
    each = lambda field: (float(after[field]) - float(before[field])) / calls
    seconds = each("used_cpu_sys_main_thread") + each("used_cpu_user_main_thread")
    print(f"  {command:16}{each('total_net_output_bytes') / 1e3:8.1f} kB{seconds * 1e6:8.0f} us of CPU time", flush=True)
    return seconds


def measure_library(library, nodes, costs, seconds):
    keys = {shard[2][1]: KEYS[shard[0]] for shard in nodes[PORT].call("CLUSTER", "SLOTS")}.values()
    command = [programs.BUILT / "topology"]
    if library not in programs.GO:
        command = ["java", *programs.JVM.split(), "-cp", f"{programs.BUILT}:{(programs.BUILT / 'classpath').read_text()}",
                   "-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "Topology"]
    start = time.monotonic()
    with subprocess.Popen([*command, library, f"127.0.0.1:{PORT}", *keys], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as client:
        if client.stdout.readline() != b"ready\n":
            sys.exit(f"{library} did not start")
        started = f"start {time.monotonic() - start:.2f} s ({cpu(client):.2f} s of CPU time)"
        time.sleep(2)
        ask_all(nodes, "CONFIG", "RESETSTAT")
        before, start = cpu(client), time.monotonic()
        time.sleep(seconds)
        text = "".join(ask_all(nodes, "INFO", "stats", "commandstats"))
        used, seconds = cpu(client) - before, time.monotonic() - start
        connections = "".join(ask_all(nodes, "CLIENT", "LIST", "TYPE", "normal")).count("\n") - len(nodes)
    total = lambda field: sum(map(int, re.findall(rf"^{re.escape(field)}(\d+)", text, re.M)))
    calls = {name: count / seconds for name in COMMANDS if (count := total(f"cmdstat_{name}:calls="))}
    print(f"  {library:16}{connections:5} connections, {started}. Each second: "
          f"{total('total_connections_received:') / seconds:.0f} new connections, "
          f"{', '.join(f'{count:.1f} {name}' for name, count in calls.items())}, {total('total_net_output_bytes:') / seconds / 1e3:.0f} kB, "
          f"client {used / seconds * 1e3:.1f} ms, commands {sum(costs[name] * calls[name] for name in calls) * 1e3:.2f} ms", flush=True)


def balance(nodes, seconds):
    def switch(value):
        for port in list(nodes)[::len(nodes) // 3]:
            nodes[port].call("CONFIG", "SET", "slot-balance", value)
    switch("auto")
    start = time.monotonic()
    while (elapsed := time.monotonic() - start) < seconds:
        chance, ranges = random.Random(elapsed // 30), nodes[PORT].call("CLUSTER", "SLOTS")
        owners = {slot: master[1] for first, last, master, *_ in ranges for slot in range(first, last + 1)}
        requests = collections.defaultdict(list)
        for first in (third * 5461 + chance.randrange(5000) for third in range(3)):
            for slot in chance.sample(range(first, first + 461), 200):
                requests[owners.get(slot, PORT)].append(["EVAL", "for _ = 1, ARGV[1] do end", 1, KEYS[slot], chance.randrange(200_000)])
        for port, batch in requests.items():
            nodes[port].send(b"".join(map(nodes[port].encode, batch)))
        for port, batch in requests.items():
            for _ in batch:
                nodes[port].read(raises=False)
        time.sleep(0.3)
    switch("off")


def measure(title, nodes, options):
    print(f"{title}: {len(nodes[PORT].call('CLUSTER', 'SLOTS'))} ranges", flush=True)
    costs = {command: measure_command(nodes[PORT], command) for command in COMMANDS}
    for library in options.libraries:
        measure_library(library, nodes, costs, options.seconds)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--cores", type=int, choices=range(2, 129, 2), default=32, metavar="CORES")
    parser.add_argument("--libraries", nargs="*", choices=LIBRARIES, default=LIBRARIES)
    parser.add_argument("--servers", nargs="+", choices=["ringmaster", "valkey"], default=["ringmaster", "valkey"])
    parser.add_argument("--seconds", type=int, default=8, help="of refreshes, for each library")
    parser.add_argument("--balance", type=int, default=300, help="seconds of slot-balance; 0 leaves it out")
    options = parser.parse_args()
    programs.build([library for library in options.libraries if library not in programs.GO])
    if set(options.libraries) & set(programs.GO):
        folder, product = programs.HERE / "go/topology", programs.BUILT / "topology"
        programs.make(product, [folder / "main.go", folder / "../go.mod"], "go", "build", "-o", product, cwd=folder,
                      env=os.environ | {"CGO_ENABLED": "0"})
    resource.setrlimit(resource.RLIMIT_NOFILE, [resource.getrlimit(resource.RLIMIT_NOFILE)[1]] * 2)
    leave_network()
    valkey = pathlib.Path(os.environ.get("VALKEY_SERVER", TESTS / ".conda/valkey/bin/valkey-server")).resolve()
    for name in options.servers:
        with tempfile.TemporaryDirectory() as folder:
            servers = Servers(pathlib.Path(RELEASE, name).resolve() if name == "ringmaster" else None, valkey, pathlib.Path(folder))
            try:
                nodes = form(servers, options.cores)
                measure(name, nodes, options)
                if servers.ringmaster and options.balance:
                    balance(nodes, options.balance)
                    moves = sum(log.read_text().count("slot-balance: ") for log in servers.folder.glob("*/log"))
                    measure(f"{name} after {moves} moves", nodes, options)
            finally:
                servers.stop()


if __name__ == "__main__":
    main()
