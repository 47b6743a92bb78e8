#!/usr/bin/env python3
"""Runs RedisVL and node-redis as cluster clients while one process grows to three, and after one of them is killed.

It needs the Python package redisvl, and the npm package redis in NODE_PATH. A search may fail only during the failover,
and must never return a part of its results.
"""

import contextlib
import os
import signal
import struct
import subprocess
import time
from pathlib import Path

import redis
from redisvl.index import SearchIndex
from redisvl.query import CountQuery, VectorQuery
from redisvl.query.filter import Tag

import servers

PASSWORD = "secret"
VECTOR = {"dims": 2, "algorithm": "flat", "distance_metric": "l2"}
FIELDS = [{"name": "kind", "type": "tag"}, {"name": "v", "type": "vector", "attrs": VECTOR}]


class RedisVL:
    def __init__(self, port):
        # In a cluster, RedisVL 0.30 reads FT.INFO only in the form of RESP2.
        client = redis.RedisCluster("127.0.0.1", port, password=PASSWORD, protocol=2)
        self.index = SearchIndex.from_dict({"index": {"name": "vl", "prefix": "vl"}, "fields": FIELDS}, redis_client=client)

    def create(self):
        self.index.create(overwrite=True, drop=True)
        assert self.index.query(CountQuery("*")) == 0
        self.index.load([{"id": n, "kind": "ab"[n % 2], "v": struct.pack("2f", n, 0)} for n in range(300)], id_field="id")

    def search(self):
        query = VectorQuery([100.4, 0], "v", filter_expression=Tag("kind") == "a", num_results=3)
        assert [found["id"] for found in self.index.query(query)] == ["vl:100", "vl:102", "vl:98"]
        assert self.index.query(CountQuery(Tag("kind") == "b")) == 150


class NodeRedis:
    def __init__(self, port):
        line = ["node", Path(__file__).with_suffix(".js"), str(port), PASSWORD]
        self.process = subprocess.Popen(line, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def ask(self, step):
        print(step, file=self.process.stdin, flush=True)
        answer = self.process.stdout.readline().strip()
        if answer.startswith("error"):
            raise RuntimeError(answer)
        return answer

    def create(self):
        assert self.ask("create") == "0"

    def search(self):
        assert self.ask("search") == "200 js:100,js:101 44850"


def succeeds(step):
    """A client may still choose a node of the killed process."""
    try:
        step()
        return True
    except AssertionError:
        raise
    except Exception as error:
        raise servers.Error(str(error))


def main(given, stack):
    ports = [given.port + 10 * n for n in range(3)]
    line = [given.binary, "--cores", 2, "--appendonly", "yes", "--cluster-node-timeout", 5000, "--masterauth", PASSWORD]
    start = lambda port: servers.running([*line, "--port", port, "--bootstrap", "yes" if port == ports[0] else "no"], port)
    machines = [stack.enter_context(start(port)) for port in ports]
    servers.until(lambda: "cluster_state:ok" in machines[0].call("CLUSTER", "INFO"))
    for machine in machines:
        machine.call("CONFIG", "SET", "requirepass", PASSWORD)
    clients = [RedisVL(ports[0]), NodeRedis(ports[0])]
    stack.callback(clients[1].process.kill)
    for client in clients:
        client.create()

    add = ["-p", str(ports[0]), "-a", PASSWORD, "add", *(f"127.0.0.1:{port}" for port in ports[1:]), "--replicas", "1", "--yes"]
    tool, rounds = subprocess.Popen([given.binary.with_name("ringmaster-ctl"), *add], stdout=subprocess.DEVNULL), 0
    stack.callback(tool.kill)
    while tool.poll() is None:
        for client in clients:
            client.search()
        rounds += 1
        time.sleep(0.05)
    assert tool.returncode == 0
    print(f"add: {rounds} rounds of searches were right")

    for client in clients:
        client.create()
        client.search()
    for port in ports[0], ports[0] + 1:
        node = redis.Redis("127.0.0.1", port, password=PASSWORD)
        servers.until(lambda: (info := node.info())["role"] == "slave" or info["slave0"]["offset"] == info["master_repl_offset"])
    os.kill(machines[0].pid, signal.SIGKILL)
    for client in clients:
        for step in client.search, client.create, client.search:
            servers.until(lambda: succeeds(step))
        print(f"kill: {type(client).__name__} searches, and creates its index again")


if __name__ == "__main__":
    with contextlib.ExitStack() as stack:
        main(servers.options(__doc__).parse_args(), stack)
