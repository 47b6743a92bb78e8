"""Runs the suite of a client library against Ringmaster and against Valkey, for `tests/suites`.

Each part of a suite gets new servers, in a network namespace that has only a loopback device. So the fixed ports are free,
and no test reaches another host or a server that is in use.
"""

import argparse
import ctypes
import json
import multiprocessing
import os
import shutil
import subprocess
import sys
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path

from .servers import Servers
from .table import LIBRARIES

CLONE_NEWUSER, CLONE_NEWNET = 0x10000000, 0x40000000


def leave_network() -> None:
    user, group = os.geteuid(), os.getegid()
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET | (CLONE_NEWUSER if user else 0)):
        sys.exit(f"cannot create a network namespace: {os.strerror(ctypes.get_errno())}")
    if user:
        for name, text in ("setgroups", "deny"), ("uid_map", f"0 {user} 1"), ("gid_map", f"0 {group} 1"):
            Path("/proc/self", name).write_text(text)
    subprocess.check_call(["ip", "link", "set", "lo", "up"])


def run_part(options: argparse.Namespace, valkey: Path, part: str, server: str) -> dict[str, str]:
    library, folder = LIBRARIES[options.suite], options.cache / "logs" / options.suite / f"{part}-{server}"
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir(parents=True)
    leave_network()
    servers = Servers(options.binary if server == "ringmaster" else None, valkey, folder)
    try:
        library.servers(servers, part)
        results = library.run(options.cache / options.suite, part, options.only, folder / "log")
    finally:
        crashed = servers.stop()
    results |= {f"(port {port})": "the server crashed" for port in crashed}
    (folder / "results.json").write_text(json.dumps(results, indent=0))
    return results


def run(options: argparse.Namespace, valkey: Path) -> None:
    library = LIBRARIES[options.suite]
    if not set(options.files) <= set(library.parts):
        sys.exit(f"{options.suite} has the parts {', '.join(library.parts)}")
    library.build(options.cache / options.suite)
    with ProcessPoolExecutor(options.jobs, multiprocessing.get_context("fork")) as pool:
        # Valkey has neither JSON nor search.
        servers = lambda part: [server for server in options.servers if server != "valkey" or "modules" not in part]
        start = lambda part: {server: pool.submit(run_part, options, valkey, part, server) for server in servers(part)}
        for part, runs in [(part, start(part)) for part in options.files or library.parts]:
            results = {server: job.result() for server, job in runs.items()}
            counts = (f"{server} {list(tests.values()).count('')} of {len(tests)}" for server, tests in results.items())
            print(f"{part}: {', '.join(counts)}", flush=True)
            for name, error in results.get("ringmaster", {}).items():
                if error:
                    print(f"    {name}{' (also with Valkey)' if results.get('valkey', {}).get(name) else ''}: {error[:200]}")
    print(f"The logs are in {options.cache / 'logs' / options.suite}.")
