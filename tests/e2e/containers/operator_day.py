"""operator_day.py BINARY: three machines become five, one is lost and replaced, all restart, and they become three again.

The machines are network namespaces, and only ringmaster-ctl changes the cluster. redis-py and ioredis write all along.
Fails if a confirmed write is lost, if a client gets an error in an orderly step, or if slots or votes end up uneven.
"""

import json
import os
import subprocess
import sys
import time
from contextlib import contextmanager
from pathlib import Path

from pods import HERE, PORTS, SECRET, Cluster, Pod, Writers, isolate, wait_until

SETTINGS = """
user app on >app ~* +@all
cores 2
protected-mode no
cluster-node-timeout 3000
repl-diskless-sync-delay 0
"""
FIRST = ["--cluster-seeds", "m1 m2 m3", "--cluster-replicas", "1"]


def ctl(*words):
    """Runs a command. Servers that end meanwhile are started again, as by systemd."""
    start, command = time.monotonic(), [Path(cluster.binary).with_name("ringmaster-ctl"), "-h", "m1", *words]
    with open("/run/output", "w") as output:
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
    while process.poll() is None:
        for pod in running:
            if pod.process.poll() is not None:
                pod.launch(cluster.binary, [])
        time.sleep(0.05)
    text = Path("/run/output").read_text()
    if words[0] != "status":
        print(f"$ ringmaster-ctl {' '.join(words)}\n{text}({time.monotonic() - start:.1f} s)", flush=True)
        assert process.returncode == 0
    return text


def status():
    return json.loads(ctl("status", "--json"))


def start(pods, more=()):
    cluster.start(pods, more=more)
    running.extend(pods)
    wait_until("they answer", lambda: [pod for pod in pods if not cluster.node(pod).ping()])


def check_even():
    wait_until("nothing is wrong", lambda: status()["problems"])
    machines = status()["machines"]
    assert [(it["name"], it["masters"], it["replicas"]) for it in machines] == [(pod.ip, 1, 1) for pod in running], machines
    assert {it["slots"] - 16384 // len(running) for it in machines} <= {0, 1}, machines


@contextmanager
def orderly():
    """Runs applications that end at their first error or wrong value."""
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "cwd": HERE.parent}
    programs = [sys.executable, "redis_py_moving.py"], ["node", "ioredis_moving.mjs"]
    with cluster.client() as client:
        for key in client.keys("*:count", target_nodes="primaries"):
            client.delete(key)
    applications = [subprocess.Popen([*program, str(PORTS[0]), "m1"], **pipes) for program in programs]
    assert [it.stdout.readline() for it in applications] == [b"ready\n"] * 2
    yield
    check_even()
    for application in applications:
        application.stdin.close()
        assert application.wait(60) == 0, application.args


def day():
    m1, m2, m3, m4, m5, m6 = cluster.pods
    start([m1, m2, m3], FIRST)
    check_even()
    writers = Writers(cluster)
    with orderly():
        start([m4, m5])
        ctl("add", "m4", "m5", "--yes")

    running.remove(m2)
    m2.remove(orderly=False)
    assert status()["state"] != "ok"
    start([m6])
    ctl("replace", "m2", "m6", "--yes")
    check_even()
    writers.go_on()

    with orderly():
        before = {cluster.node(pod).info()["run_id"] for pod in running}
        ctl("restart", 'redis-cli -h "$RINGMASTER_HOST" -p "$RINGMASTER_PORT" SHUTDOWN', "--yes")
        cluster.connections.clear()
        assert not before & {cluster.node(pod).info()["run_id"] for pod in running}
        check_even()
        ctl("remove", "m3", "m5", "--yes")
        for pod in m3, m5:
            running.remove(pod)
            pod.terminate()
    writers.go_on()
    print(f"all {writers.check(cluster)} confirmed writes are there")


isolate()
(SECRET / "password").write_text("app")
(SECRET / "secret.conf").write_text(SETTINGS)
machines = [Pod(f"m{number}", ["secret.conf", "--dir", "/data"], []) for number in range(1, 7)]
cluster, running = Cluster(os.path.abspath(sys.argv[1]), lambda: (None, machines), {}), []
with cluster.logs_on_failure():
    day()
