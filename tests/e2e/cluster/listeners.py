"""listeners.py RINGMASTER CERTIFICATES: tries each cell of the table in security.md, from two network namespaces."""

import ctypes
import functools
import itertools
import os
import pathlib
import re
import socket
import ssl
import struct
import subprocess
import sys

if os.getpid() != 1:
    # All processes, files and networks end with this program.
    user = ["--map-root-user"] if os.geteuid() else []
    unshare = ["unshare", *user, "--net", "--pid", "--mount-proc", "--kill-child", sys.executable, *sys.argv]
    os.execvpe("unshare", unshare, {"PATH": os.environ["PATH"] + ":/usr/sbin"})
subprocess.run(["bash", "-ec", """mount -t tmpfs none /run; ip link set lo up; ip netns add other
    ip link add card type veth peer eth0 netns other; ip addr add 10.0.0.1/24 dev card; ip link set card up
    ip -n other addr add 10.0.0.2/24 dev eth0; ip -n other link set eth0 up"""], check=True)
os.umask(0)
HERE, THERE = (os.open(path, os.O_RDONLY) for path in ("/proc/self/ns/net", "/run/netns/other"))
PORTS = ["port", "ingress-port", "tls-port", "ingress-tls-port", "metrics-port", "cluster-port"]
BUS_PING = (struct.pack(">4sIH", b"RCmb", 2256, 1).ljust(40, b"\0") + b"c" * 40).ljust(2256, b"\0")
TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
TLS.load_verify_locations(f"{sys.argv[2]}/ca.crt")
first_ports = itertools.count(7000, 10)


@functools.cache
def start(settings, has_peer):
    """Starts a server with all listeners, and returns its first port."""
    first = next(first_ports)
    folder = pathlib.Path(f"/run/{first}")
    folder.mkdir()
    if has_peer:
        nodes = ["a" * 40 + " :0@0 myself,master", "b" * 40 + " 10.0.0.2:1@2 master"]
        (folder / "nodes.conf").write_text("".join(node + " - 0 0 0 connected\n" for node in nodes))
    lines = [f"{name} {first + i}" for i, name in enumerate(PORTS)] + [f"unixsocket {folder}/socket", "bootstrap yes"]
    lines += [f"tls-{kind}-file {sys.argv[2]}/{name}" for kind, name in [("cert", "own.crt"), ("key", "own.key"), ("ca-cert", "ca.crt")]]
    lines += [setting if " " in setting else setting + " unknown" for setting in settings]
    server = subprocess.Popen([sys.argv[1], *("--" + line for line in lines)], cwd=folder, stdout=subprocess.PIPE, text=True)
    servers.append(server)
    assert any("Ready to accept" in line for line in server.stdout), settings
    return first


def is_served(first, listener, is_probe, namespace):
    request, answer = b"PING\r\n", b"+PONG"
    if listener == "metrics-port":
        request, answer = b"GET /%s HTTP/1.1\r\nHost: localhost\r\n\r\n" % (b"livez" if is_probe else b"metrics"), b"HTTP/1.1 200"
    elif listener == "cluster-port":
        request, answer = BUS_PING, b"RCmb"
    if listener == "unixsocket":
        family, address = socket.AF_UNIX, f"/run/{first}/socket"
        if namespace == THERE or not os.stat(address).st_mode & 0o002:
            return False
    else:
        family, address = socket.AF_INET, ("127.0.0.1" if namespace == HERE else "10.0.0.1", first + PORTS.index(listener))
    assert ctypes.CDLL(None).setns(namespace, 0) == 0
    connection = socket.socket(family)
    assert ctypes.CDLL(None).setns(HERE, 0) == 0
    connection.settimeout(30)
    try:
        connection.connect(address)
        if "tls" in listener:
            connection = TLS.wrap_socket(connection, server_hostname="localhost")
        connection.sendall(request)
        return connection.recv(100).startswith(answer)
    except (ConnectionError, ssl.SSLError):
        return False


def code(cell):
    return re.findall("`(.*?)`", cell)


def who(row, listener, settings):
    first = start(tuple([word for word in code(row) if " " in word] + settings), "another host" in row)
    served = tuple(is_served(first, listener, "Probes" in row, namespace) for namespace in (HERE, THERE))
    return {(True, True): "Any host", (True, False): "This host", (False, False): "Nobody"}[served]


servers, seen = [], set()
page = (pathlib.Path(__file__).parents[3] / "node/docs/security.md").read_text()
table = page[page.index("| Listener |"):].split("\n\n")[0]
head, _, *rows = ([cell.strip() for cell in line.split("|")[1:-1]] for line in table.splitlines())
for row, *cells, remedies in rows:
    for listener in (word for word in code(row) if " " not in word):
        seen.add(listener)
        for column, cell in zip(head[1:], cells):
            assert who(row, listener, code(column)) == cell, (row, listener, column)
        for remedy in filter(code, remedies.split(";")):
            expected = "This host" if "bind" in remedy else "Nobody"
            assert who(row, listener, ["protected-mode no", *code(remedy)]) == expected, (row, listener, remedy)
    # Their rings count against one limit of locked memory.
    while servers:
        servers[-1].kill()
        servers.pop().wait()
    start.cache_clear()
assert seen == {*PORTS, "unixsocket"}
