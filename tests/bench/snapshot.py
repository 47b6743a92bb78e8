#!/usr/bin/env python3
"""Snapshots of 1,000-byte values, compared with Valkey. The files are in $TMPDIR, which must be on a disk."""
import glob, os, subprocess, time
from functools import partial

from servers import Client, Generator, cluster, compare, fill, run_one_of, standalone, template, timed, wait_until

SIZE = 1000


def overwrite(port, keys, rate, seconds, cpu=None):
    return Generator(port, f"--cluster no -t writes -c 20 -r {keys} -d {SIZE} --key-size 14 --rate {rate} -D {seconds}", cpu=cpu)


def save_in_background(client, meanwhile=lambda: None):
    client.call("BGSAVE")
    wait_until("it has saved", lambda: meanwhile() or client.info("persistence")["rdb_bgsave_in_progress"] == "0")


def memory(gigabytes=2.0, rate=5000, seconds=10.0):
    """Additional memory and latency during BGSAVE under writes. One core runs on CPU 0, and the generator on CPU 1."""
    def measure(kind):
        [server], keys = cluster(template(kind), 1, cpu=0), int(gigabytes * 2**30 / SIZE)
        fill(server.client, keys, SIZE)
        yield from overwrite(server.port, keys, rate, seconds, cpu=1).figures("before")
        # With Pss, a page that a forked child shares with its parent counts once.
        used = partial(server.resident, "Pss", "smaps_rollup")
        sizes, load = [used()], overwrite(server.port, keys, rate, seconds, cpu=1)
        time.sleep(0.5)
        yield "BGSAVE, s", timed(save_in_background, server.client, lambda: sizes.append(used()))
        yield "additional memory, %", 100 * (max(sizes) / sizes[0] - 1)
        yield from load.figures("during")
        server.stop()

    compare(1, {kind: partial(measure, kind) for kind in ("ours", "valkey")})


def dumps(server):
    return glob.glob(f"{server.folder}/**/dump.rdb", recursive=True)


def cached_percent(server):
    resident = subprocess.check_output(["fincore", "-nb", "-o", "RES", *dumps(server)])
    return 100 * sum(map(int, resident.split())) / sum(map(os.path.getsize, dumps(server)))


def restart(server, is_cold):
    def serves():
        try:
            return Client(server.client_port).call("EXISTS", "a", "b") == 0
        except (OSError, EOFError, RuntimeError):
            return False

    server.stop(keep=True)
    for path in dumps(server) if is_cold else []:
        with open(path) as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    return timed(server.start) + timed(wait_until, "it has loaded", serves)


def files(gigabytes=2.0, rate=5000, seconds=8.0, rounds=3, before=""):
    """Saving and loading on two cores with each storage-io, and what stays in the page cache. --before adds another binary."""
    def measure(server):
        client = Client(server.client_port)
        yield "SAVE, s", timed(client.call, "SAVE")
        yield "BGSAVE, s", timed(save_in_background, client)
        yield "cached after a save, %", cached_percent(server)
        load = overwrite(server.client_port, keys, rate, seconds)
        yield "BGSAVE under load, s", timed(save_in_background, client)
        while load.is_running():  # A fast save must not leave most requests undisturbed.
            save_in_background(client)
        yield from load.figures("during BGSAVE")
        yield "start after a save, s", restart(server, False)
        yield "start with an empty cache, s", restart(server, True)
        yield "cached after a start, %", cached_percent(server)

    keys = int(gigabytes * 2**30 / SIZE)
    servers = {way: standalone("ours", f"--storage-io {way}", 2) for way in ("direct", "buffered")} | {"valkey": standalone("valkey")}
    if before:
        servers["before"] = standalone("ours", cores=2, binary=before)
    for server in servers.values():
        fill(server.client, keys, SIZE)
    compare(rounds, {name: partial(measure, server) for name, server in servers.items()})


run_one_of(__doc__, memory, files)
