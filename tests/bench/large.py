#!/usr/bin/env python3
"""What one client's large value or large reply costs the others, beside Valkey.

usage: large.py [--binary PATH] [--no-peer] [--only REGEX] [--ingress | --replica | --log]

For each command: the longest wait of a second client that sends a PING every millisecond, the time of the command itself, and
how far the server's resident memory rose meanwhile. The string has 512 MB; each collection makes a reply of 100 MB.
With --ingress ours has two cores, and the commands go through the ingress to the other core. Both cores get PINGs.
With --replica each server has one, which gets PINGs too; with --log it has an append-only file.
"""
import argparse, itertools, multiprocessing, os, re, time

from servers import Client, Server, form_cluster, ours, peer
from shards import create

MB = 1_000_000


def ping(ports, longest):
    for client in itertools.cycle(map(Client, ports)):
        start = time.monotonic()
        client.call("PING")
        longest.value = max(longest.value, time.monotonic() - start)
        time.sleep(0.001)


def run(server, words):
    request, longest = Client.encode(words), multiprocessing.Value("d", lock=False)
    other = multiprocessing.get_context("fork").Process(target=ping, args=(server.core_ports, longest), daemon=True)
    server.client.call("MEMORY", "PURGE")
    with open(f"/proc/{server.pid}/clear_refs", "w") as file:
        file.write("5")  # the peak starts anew
    other.start()
    while not longest.value:
        time.sleep(0.001)
    resident, start = server.resident(), time.monotonic()
    server.client.drop_replies(request)
    seconds = time.monotonic() - start
    if server.client.info("replication")["connected_slaves"] != "0":
        server.client.call("WAIT", 1, 0)
    time.sleep(0.2)  # freeing belongs to it
    other.kill()
    other.join()
    return f"{longest.value * 1000:9.0f} {seconds * 1000:9.0f} {(server.resident('VmHWM') - resident) / MB:7.0f}"


def string(servers):
    yield "SET", "key", os.urandom(MB) * 512
    yield "GET", "key"
    yield "GETRANGE", "key", 1, -2
    yield "DUMP", "key"
    yield "RESTORE", "key", 0, servers[0].client.call("DUMP", "key"), "REPLACE"
    yield "DEL", "key"


def collection(add, read, size):
    def commands(servers):
        count = 100 * MB // size
        for first in range(0, count, 10_000):
            text = os.urandom(10_000 * size)
            elements = [text[at:at + size] for at in range(0, len(text), size)]
            if add in ("HSET", "ZADD"):
                elements = [word for pair in enumerate(elements, first) for word in pair]
            request = Client.encode([add, "key", *elements])
            for server in servers:
                server.client.drop_replies(request)
        yield read.split()
        yield "DUMP", "key"
        yield "UNLINK", "key"
    return commands


VALUES = {"string": string} | {
    f"{name} of {size} B": collection(add, read, size)
    for name, add, read in [("list", "RPUSH", "LRANGE key 0 -1"), ("hash", "HSET", "HGETALL key"),
                            ("set", "SADD", "SMEMBERS key"), ("sorted set", "ZADD", "ZRANGE key 0 -1")]
    for size in (100, 1000)
}


def one_node(command, has_replica):
    server = Server(command, cpu=0)
    server.core_ports = [server.port]
    if has_replica:
        server.core_ports.append(Server(command, cpu=1).port)
        create([[("127.0.0.1", port) for port in server.core_ports]])
    else:
        form_cluster(server.core_ports)
    return server


def through_ingress(command):
    server = Server(command + " --bootstrap yes --ingress-port {other_port}", cpu=0)
    server.core_ports = [server.port, server.port + 1]
    first = server.client
    while first.info("clients")["connected_clients"] != "2":  # "key" belongs to the second core
        server.client = Client(server.other_port)
        server.client.call("PING")
    return server


def main():
    parser = argparse.ArgumentParser(usage=__doc__)
    parser.add_argument("--binary")
    parser.add_argument("--no-peer", action="store_true")
    parser.add_argument("--only", default="")
    setups = parser.add_mutually_exclusive_group()
    for name in ("--ingress", "--replica", "--log"):
        setups.add_argument(name, action="store_true")
    options = parser.parse_args()
    room = " --proto-max-bulk-len 1gb --client-output-buffer-limit 'replica 0 0 0' --repl-diskless-sync-delay 0"
    room += " --appendonly yes --auto-aof-rewrite-percentage 0" if options.log else ""
    servers = [through_ingress(ours(options.binary, cores=2) + room) if options.ingress
               else one_node(ours(options.binary) + room, options.replica)]
    servers += [] if options.no_peer else [one_node(peer("valkey", room), options.replica)]
    os.sched_setaffinity(0, os.sched_getaffinity(0) - {0} or {0})
    print(f"{'ours, then Valkey':30}", *[" wait, ms   own, ms      MB"] * len(servers), sep=" | ")
    for name in filter(re.compile(options.only).search, VALUES):
        for words in VALUES[name](servers):
            print(f"{name:21}{words[0]:9}", *[run(server, words) for server in servers], sep=" | ", flush=True)


if __name__ == "__main__":
    main()
