#!/usr/bin/env python3
"""The latency of writes to the ingress during automatic AOF rewrites, beside Valkey.

The requests arrive at a fixed rate and overwrite the same keys, so the AOFs double again and again. TMPDIR chooses the disk.
"""
import argparse, functools

from servers import Generator, compare, standalone


def measure(options, kind, cores=1, binary=None):
    server = standalone(kind, "--appendonly yes --auto-aof-rewrite-min-size 1mb", cores, binary)
    load = f"-t writes -r {options.keys} -d {options.size}"
    Generator(server.client_port, f"{load} -P 50 -n {options.keys} --distribution sequential").result()
    for name, percent in ("rewrites", 100), ("no rewrites", 0):
        server.client.call("CONFIG", "SET", "auto-aof-rewrite-percentage", percent)
        before = server.cpu_seconds()
        yield from Generator(server.client_port, f"{load} --rate {options.rate} -D {options.seconds}s").figures(name)
        yield f"{name}: CPU, s", server.cpu_seconds() - before
    yield "rewrites of all cores", int(server.client.info("persistence")["aof_rewrites"])
    server.stop()


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--cores", type=int, nargs="+", default=[1, 8, 32])
    parser.add_argument("--binary", help="instead of the release build")
    for name, default in ("keys", 50_000), ("size", 2000), ("rate", 10_000), ("seconds", 15), ("rounds", 3):
        parser.add_argument(f"--{name}", type=int, default=default)
    options = parser.parse_args()
    ours = {f"{cores} cores": functools.partial(measure, options, "ours", cores, options.binary) for cores in options.cores}
    compare(options.rounds, {"Valkey": functools.partial(measure, options, "valkey"), **ours})


if __name__ == "__main__":
    main()
