"""veth.py RINGMASTER: which cores get the connections of the ingress, over a veth pair with two queues.

The kernel processes a packet on the CPU of its sender, or with RPS on a CPU that a hash selects, as a card does with RSS.
Prints the share of connections that arrived on the CPU of their core, and the connections of each core.
"""

import ctypes
import os
import subprocess
import sys
import time

sys.path.append(os.path.join(os.path.dirname(__file__), "../../kit"))
from resp import Client

CONNECTIONS = 200
INGRESS, PORTS = 6400, (6379, 6380)


def shell(script):
    subprocess.run(["bash", "-ec", script], check=True)


def connect(port):
    return Client(("10.0.0.1", port), timeout=30, decodes=True)


def wait_until(what, holds):
    start = time.monotonic()
    while not holds():
        assert time.monotonic() - start < 30, f"waited in vain until {what}"
        time.sleep(0.01)


def trial(name, sender_cpus):
    """Connects from these CPUs in turn. Returns the share of the metric, and the numbers of the connections of each core."""
    wait_until("earlier clients are gone", lambda: all("name=c" not in core.call("CLIENT", "LIST") for core in cores))
    # A core tells its siblings how many clients it has when it accepts one, and otherwise only ten times a second.
    cores[:] = [connect(port) for port in PORTS]
    for core in cores:
        core.call("CONFIG", "RESETSTAT")
    clients = []
    for number in range(CONNECTIONS):
        os.sched_setaffinity(0, {sender_cpus[number % len(sender_cpus)]})
        clients.append(connect(INGRESS))
        assert clients[-1].call("CLIENT", "SETNAME", f"c{number}") == "OK"
    count = lambda field: sum(int(core.info("stats")[field]) for core in cores)
    assert count("ringmaster_connections_remote") == CONNECTIONS
    share = count("ringmaster_connections_on_core_cpu") / CONNECTIONS
    homes = [[int(word[6:]) for word in core.call("CLIENT", "LIST").split() if word.startswith("name=c")] for core in cores]
    print(f"{name}: {share:.2f} on their core's CPU, {len(homes[0])} and {len(homes[1])} connections")
    assert max(map(len, homes)) < 0.65 * CONNECTIONS
    return share, homes


if os.getpid() != 1:
    # All processes, files and networks end with this program.
    user = ["--map-root-user"] if os.geteuid() else []
    unshare = ["unshare", *user, "--net", "--pid", "--mount-proc", "--kill-child", sys.executable, *sys.argv]
    os.execvpe("unshare", unshare, {"PATH": os.environ["PATH"] + ":/usr/sbin"})
cpus = sorted(os.sched_getaffinity(0))[:2]
assert len(cpus) == 2, "this needs two CPUs"
queues = "numtxqueues 2 numrxqueues 2"
shell(f"""mount -t tmpfs none /run; mount -t sysfs none /sys; ip link set lo up; ip netns add client
    ip link add card {queues} type veth peer eth0 {queues} netns client
    ip addr add 10.0.0.1/24 dev card; ip link set card up
    ip -n client addr add 10.0.0.2/24 dev eth0; ip -n client link set eth0 up""")
options = f"--cores 2 --ingress-port {INGRESS} --bootstrap yes --protected-mode no --dir /run".split()
server = subprocess.Popen(["taskset", "-c", "%d,%d" % tuple(cpus), sys.argv[1], *options], stdout=subprocess.PIPE, text=True)
assert any("Ready to accept" in line for line in server.stdout)
assert ctypes.CDLL(None).setns(os.open("/run/netns/client", os.O_RDONLY), 0) == 0
cores = [connect(port) for port in PORTS]
of_cores = [int(core.info("server")["ringmaster_cpu"]) for core in cores]

share, homes = trial("from both CPUs in turn", of_cores)
at_home = sum(number % 2 == core for core, numbers in enumerate(homes) for number in numbers)
assert share == at_home / CONNECTIONS and share > 0.9
share, _ = trial("all from one CPU", cpus[:1])
assert share < 0.65
mask = sum(1 << cpu for cpu in cpus)
words = ",".join(f"{mask >> shift & 0xFFFF_FFFF:x}" for shift in reversed(range(0, mask.bit_length(), 32)))
shell(f"for queue in /sys/class/net/card/queues/rx-*; do echo {words} > $queue/rps_cpus; done")
share, _ = trial("spread by a hash", cpus[:1])
assert share > 0.7
