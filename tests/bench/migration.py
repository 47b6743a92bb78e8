#!/usr/bin/env python3
"""How long slot migrations take, and how they affect clients. Servers and clients share all CPUs."""
import os, subprocess, tempfile, time
from functools import partial

from servers import Generator, Server, cluster, compare, fill, form_cluster, median, ours, run_one_of, template, timed, wait_until

KEY, SLOT = "{foo}", 12182  # The second of two nodes has it.


def begin_move(source, target, first, last):
    source.call("CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", first, last, "NODE", target.call("CLUSTER", "MYID"))


def wait_for_moves(source):
    states = lambda: {dict(zip(job[::2], job[1::2]))[b"state"] for job in source.call("CLUSTER", "GETSLOTMIGRATIONS")}
    wait_until("the migrations end", lambda: states() <= {b"success", b"failed", b"cancelled"}, 600)
    assert states() <= {b"success"}, states()


def move(source, target, first=SLOT, last=SLOT):
    begin_move(source, target, first, last)
    wait_for_moves(source)
    name = target.call("CLUSTER", "MYID")
    for node in source, target:
        wait_until("both know the owner", lambda: any(row[0] <= first and last <= row[1] and row[2][2] == name for row in node.call("CLUSTER", "SLOTS")))


def write_all(port, keys, size):
    Generator(port, f"-t writes -c 10 -P 50 -n {keys} -r {keys} -d {size} --distribution sequential").result()


def reshard(keys=1_000_000, value=64, slots=4096, rate=1000, pipeline=10, runs=1, only=("redis", "ours", "no-disk", "atomic")):
    """Slots go from three masters to a fourth under verified writes, with redis-cli and --pipeline keys in each MIGRATE.

    `no-disk` is Ringmaster with its files in /dev/shm, and `atomic` uses CLUSTER MIGRATESLOTS.
    """
    def by_cli(port, nodes):
        ids = [node.call("CLUSTER", "MYID").decode() for node in nodes]
        line = f"--cluster-from {','.join(ids[:3])} --cluster-to {ids[3]} --cluster-slots {slots} --cluster-pipeline {pipeline}"
        done = subprocess.run(f"redis-cli --cluster reshard 127.0.0.1:{port} {line} --cluster-yes".split(), capture_output=True, text=True)
        assert not done.returncode, done.stdout[-1000:] + done.stderr

    def atomically(_, nodes):
        for index, source in enumerate(nodes[:3]):
            first = 16384 * index // 3
            begin_move(source, nodes[3], first, first + (slots + index) // 3 - 1)
        for source in nodes[:3]:
            wait_for_moves(source)

    def measure(name):
        folder = partial(tempfile.mkdtemp, prefix="bench-", dir="/dev/shm" if name == "no-disk" else None)
        servers = [Server(template("redis" if name == "redis" else "ours"), folder=folder()) for _ in range(4)]
        port, nodes = servers[0].port, form_cluster([server.port for server in servers], owners=3)
        write_all(port, keys, value)
        load = Generator(port, f"--verify -c 3 -r 50000 -d 32 --rate {rate} -D 1h")
        time.sleep(1)
        yield "time, s", timed(atomically if name == "atomic" else by_cli, port, nodes)
        yield "keys moved", nodes[3].call("DBSIZE")
        yield from load.stop().figures("during")
        yield from ((f"keys {what}", load.result()["verify"][what]) for what in ("checked", "lost", "corrupt"))
        for server in servers:
            server.stop()

    compare(runs, {name: partial(measure, name) for name in only})


def processes(keys=1_000_000, rate=5000, seconds=20.0):
    """A quarter of the slots goes to another process and back, again and again, under writes."""
    def measure():
        servers, times = cluster(ours(), 2), []
        write_all(servers[0].port, keys, 32)
        writes = partial(Generator, servers[0].port, f"-t writes -c 10 -r {keys} -d 32 --rate {rate} -D {seconds}")
        yield from writes().figures("before")
        load = writes()
        while load.is_running():
            times.append(timed(move, servers[0].client, servers[1].client, 0, 4095))
            servers.reverse()
        yield from load.figures("during")
        yield "one move, s", median(times)

    compare(1, {"ours": measure})


def cores(keys=1_000_000, moves=100, rate=20_000, seconds=8.0):
    """Between two cores: how long a slot with --keys is unavailable, and the latency while 8,192 slots go there and back."""
    def unavailable(source, target):
        begin_move(source, target, SLOT, SLOT)
        begun = time.perf_counter()
        while target.call("GET", KEY, raises=False) is not None:
            pass
        return (time.perf_counter() - begun) * 1e3

    def measure():
        server = Server(ours(cores=2))
        nodes = form_cluster([server.port, server.port + 1])
        fill(nodes[1], keys, 8, key=KEY + "%010d")
        times = [unavailable(nodes[1 - turn % 2], nodes[turn % 2]) for turn in range(moves)]
        yield "one slot unavailable, median, ms", median(times)
        yield "one slot unavailable, max, ms", max(times)
        writes = partial(Generator, server.port, f"-t writes -c 10 -d 32 --rate {rate} -D {seconds}")
        yield from writes().figures("before")
        load = writes()
        for way, pair in ("there", nodes), ("back", nodes[::-1]):
            time.sleep(seconds / 4)
            yield f"8,192 slots {way}, ms", timed(move, *pair, 0, 8191) * 1e3
        yield from load.figures("during")

    compare(1, {"ours": measure})


def large_key(megabytes=500, only=("migrate", "atomic")):
    """A large hash goes to another process, with MIGRATE (at most 512 MB) or CLUSTER MIGRATESLOTS, while a client of each sends GETs."""
    def migrate(source, target):
        ids = [node.call("CLUSTER", "MYID") for node in (source, target)]
        target.call("CLUSTER", "SETSLOT", SLOT, "IMPORTING", ids[0])
        source.call("CLUSTER", "SETSLOT", SLOT, "MIGRATING", ids[1])
        source.call("MIGRATE", *target.socket.getpeername(), KEY, 0, 600_000)
        for node in target, source:
            node.call("CLUSTER", "SETSLOT", SLOT, "NODE", ids[1])

    def measure(how):
        (target, source), value = cluster(ours(), 2), os.urandom(1000)
        for first in range(0, (megabytes << 20) // 1000, 1024):
            source.client.call("HSET", KEY, *[word for field in range(first, first + 1024) for word in (field, value)])
        loads = {name: Generator(server.port, f"--cluster no -c 1 --rate 1000 -D 1h --timeout 10m --command 'GET {key}'")
                 for name, server, key in [("source", source, "a"), ("target", target, "b")]}
        time.sleep(1)
        yield "time, s", timed(how, source.client, target.client)
        wait_until("the source has freed the hash", lambda: int(source.client.info("memory")["used_memory"]) < 100 << 20)
        assert target.client.call("HLEN", KEY) > 0
        for name, load in loads.items():
            yield from load.stop().figures(name)
        for server in source, target:
            server.stop()

    compare(1, {name: partial(measure, {"migrate": migrate, "atomic": move}[name]) for name in only})


def busy_key(members=1_500_000, rate=20_000, only=("valkey", "ours")):
    """A large sorted set goes to another process with CLUSTER MIGRATESLOTS while ZINCRBY changes it."""
    def measure(kind):
        target, source = cluster(template(kind), 2)
        script = "for i = ARGV[1], ARGV[2] do redis.call('ZADD', KEYS[1], i, 'member:' .. i) end"
        for first in range(0, members, 50_000):
            source.client.call("EVAL", script, 1, KEY, first, min(first + 50_000, members) - 1)
        load = Generator(source.port, f"-c 10 --rate {rate} -D 1h --command 'ZINCRBY {KEY} 1 counted'")
        wait_until("the writes have begun", lambda: source.client.call("ZSCORE", KEY, "counted"))
        yield "time, s", timed(move, source.client, target.client)
        time.sleep(1)
        yield from load.stop().figures("during")
        for server in source, target:
            server.stop()

    compare(1, {kind: partial(measure, kind) for kind in only})


run_one_of(__doc__, reshard, processes, cores, large_key, busy_key)
