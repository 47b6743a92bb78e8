"""Runs a manifest of tuning/containers in network namespaces while redis-py and ioredis write by host name.

Fails if a write is lost that WAIT 1 had confirmed, or if the cluster or a client does not recover by itself.
"""

import argparse
import itertools
import os
import re
from typing import NamedTuple

from pods import PORTS, SECRET, Cluster, Writers, compose, isolate, kubernetes, shell, wait_until


class Restart(NamedTuple):
    pods: list
    by_sigterm: bool = False
    exchanged: bool = False  # They take each other's addresses instead of new ones.
    after_failover: bool = False
    with_seeds: bool = True
    with_names: bool = True  # They remember the host names of the others.


ALL = [0, 1, 2]
MOVES = {
    "one": [Restart([0], by_sigterm=True)],
    "one-by-one": [Restart([i], by_sigterm=True) for i in ALL],
    "lost-one-by-one": [Restart([i], after_failover=i > 0) for i in ALL],
    "pairs": [Restart([0, 1]), Restart([1, 2], by_sigterm=True)],
    "exchanged": [Restart([0, 1], exchanged=True), Restart(ALL, exchanged=True)],
    "all": [Restart(ALL), Restart(ALL, by_sigterm=True)],
    "by-seeds": [Restart(ALL, with_names=False), Restart(ALL, exchanged=True, with_names=False)],
    "by-host-names": [Restart(ALL, with_seeds=False)],
    "by-gossip": [Restart([0, 1], exchanged=swap, with_seeds=False, with_names=False) for swap in (False, True)],
}
USERS = """
user default off
user app on >app-1 ~* +@all -@dangerous +info
user replication on >replication-1 +psync +replconf +ping
user tools on >tools-1 ~* &* +@all
masteruser replication
masterauth replication-1
cluster-secret bus-1
"""
TLS = f"""
port 0
tls-port 6379
tls-cluster yes
tls-replication yes
tls-cert-file {SECRET}/node.pem
tls-key-file {SECRET}/node.pem
tls-ca-cert-file {SECRET}/ca.crt
"""


def move(cluster, writers, name, limit):
    for restart in MOVES[name]:
        wait_until("each pod has a master", cluster.unbalanced)
        pods = [cluster.pods[i] for i in restart.pods]
        others = [cluster.node(pod, port) for pod in cluster.pods if pod not in pods for port in PORTS]
        missing_masters = lambda: 3 - sum(node.info("replication")["role"] == "master" for node in others)
        for pod in pods if restart.by_sigterm else []:
            pod.terminate()
        for pod in pods:
            pod.remove(restart.by_sigterm)
            for file in [] if restart.with_names else pod.data.glob("*/nodes.conf"):
                file.write_text(re.sub(r"(@\d+,)[^,]*", r"\1", file.read_text()))
        if restart.by_sigterm and len(pods) == 1:
            assert not missing_masters(), "no handover"
        if restart.after_failover:
            wait_until("a replica has taken over", missing_masters)
        hosts = [pod.host for pod in pods[1:] + pods[:1]] if restart.exchanged else None
        cluster.start(pods, hosts, [] if restart.with_seeds else ["--cluster-seeds", ""])
        seconds, clients = wait_until("the cluster is whole", cluster.fault), writers.go_on()
        print(f"{name} {restart.pods}: whole after {seconds:.1f} s, clients {clients:.1f} s later,", end=" ")
        print(f"all {writers.check(cluster)} confirmed writes are there", flush=True)
        assert seconds <= limit


def replace(name, text):
    (SECRET / "new").write_text(text)
    (SECRET / "new").rename(SECRET / name)


def authority(cluster, serial):
    """Makes an authority. Returns its certificate, and one with its key that it has signed for all names."""
    names = ",".join(f"DNS:{name}" for name in [cluster.name] + [pod.name for pod in cluster.pods])
    request = f"cd /run; openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -set_serial {serial}"
    root = shell(f"{request} -subj /CN=authority-{serial} -addext keyUsage=keyCertSign -keyout ca.key | tee ca.crt")
    leaf = f"-subj /CN=node -addext basicConstraints=CA:false -addext subjectAltName={names}"
    return root, shell(f"{request} {leaf} -CA ca.crt -CAkey ca.key -keyout leaf.key; cat leaf.key")


def rotate(cluster, writers):
    """Changes all passwords, all certificates and the authority, in the order of security.md."""

    def everywhere(*command):
        for pod in cluster.pods:
            cluster.node(pod).execute_command(*command)

    def in_use(field):
        stale = lambda: [node for node in cluster.nodes() if node.info("tls")[field] != 2]
        wait_until(f"{field} is the new one", stale)

    (root, leaf), users = authority(cluster, 2), ("app", "replication", "tools")
    for user in users:
        everywhere("ACL", "SETUSER", user, f">{user}-2")
    replace("ca.crt", (SECRET / "ca.crt").read_text() + root)
    everywhere("CONFIG", "SET", "masterauth", "replication-2", "tls-auto-reload-interval", 1)
    replace("password", "app-2")
    cluster.login["password"] = "tools-2"
    writers.go_on()
    replace("node.pem", leaf)
    in_use("tls_server_cert_serial")
    replace("app.pem", leaf)
    writers.go_on()
    replace("ca.crt", root)
    in_use("tls_ca_cert_serial")
    for user in users:
        everywhere("ACL", "SETUSER", user, f"<{user}-1")
    # New links between the nodes, with nothing old to fall back on.
    cluster.connections.clear()
    assert sum(node.client_kill_filter(_type="slave") for node in cluster.nodes()) >= 3
    for node, other in itertools.permutations(cluster.nodes(), 2):
        node.execute_command("DEBUG", "CLUSTERLINK", "KILL", "TO", other.execute_command("cluster", "myid"))
    wait_until("the cluster is whole", cluster.fault)
    writers.go_on()
    assert writers.lines("error") == [[], []], writers.lines("error")
    print(f"rotation: no error at the clients, all {writers.check(cluster)} confirmed writes are there")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    parser.add_argument("scenarios", nargs="*", help=f"rotation alone, or some of {', '.join(MOVES)} (default: these)")
    parser.add_argument("--compose", action="store_true", help="compose.yaml instead of kubernetes.yaml")
    parser.add_argument("--limit", type=float, default=60, help="seconds from a start until the cluster is whole")
    options = parser.parse_intermixed_args()
    isolate()
    login, has_tls = {"username": "tools", "password": "tools-1"}, options.scenarios == ["rotation"]
    cluster = Cluster(os.path.abspath(options.binary), compose if options.compose else kubernetes, login)
    replace("password", "app-1")
    replace("secret.conf", USERS + (TLS + "enable-debug-command yes\n" if has_tls else ""))
    if has_tls:
        root, leaf = authority(cluster, 1)
        for name, text in {"ca.crt": root, "node.pem": leaf, "app.pem": leaf}.items():
            replace(name, text)
        login.update(ssl=True, ssl_ca_certs=SECRET / "ca.crt", ssl_certfile=SECRET / "app.pem")
    cluster.start(cluster.pods)
    with cluster.logs_on_failure():
        print(f"formed after {wait_until('the cluster has formed', cluster.fault):.1f} s", flush=True)
        writers = Writers(cluster)
        writers.go_on()
        if has_tls:
            rotate(cluster, writers)
        for name in [] if has_tls else options.scenarios or MOVES:
            move(cluster, writers, name, options.limit)


main()
