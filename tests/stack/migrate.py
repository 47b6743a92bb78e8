#!/usr/bin/env python3
"""Migrates from Redis Stack in each way of migration.md, and compares the indexes and some searches."""

import contextlib
import shutil
import struct
import subprocess
from pathlib import Path
from tempfile import TemporaryDirectory

import servers
from servers import until

# In a cluster, Redis Stack wants an alias in the slot of its index.
BEFORE = [
    "FT.CREATE books PREFIX 2 book: b: LANGUAGE german SCORE 0.5 STOPWORDS 1 und SCHEMA title AS t TEXT WEIGHT 2 SORTABLE "
    "kind TAG SEPARATOR ; CASESENSITIVE INDEXMISSING at GEO v VECTOR HNSW 8 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2 M 8",
    "FT.CREATE things ON JSON FILTER @n>=0 SCHEMA $.color AS color TAG $.n AS n NUMERIC SORTABLE $.text TEXT NOSTEM "
    "$.v AS v VECTOR FLAT 6 TYPE FLOAT16 DIM 2 DISTANCE_METRIC COSINE",
    "FT.CREATE shapes SCHEMA s GEOSHAPE", "FT.CREATE doomed PREFIX 1 doomed: SCHEMA t TEXT", "HSET doomed:1 t x",
    "FT.ALIASADD {books}now books", "FT.ALIASADD {books}old books", "FT.SYNUPDATE books 1 one two", "FT.DICTADD words one",
]
AFTER = [
    "FT.CREATE late PREFIX 1 late: SKIPINITIALSCAN SCHEMA t TEXT", "FT.CREATE sounds SCHEMA t TEXT PHONETIC dm:en",
    "FT.ALTER books SCHEMA ADD year NUMERIC", "FT.ALIASUPDATE {things}next things", "FT.ALIASDEL {books}old",
    "FT.DROPINDEX doomed DD", "FT.SYNUPDATE books 2 three four", "FT.DICTDEL words one",
]
SEARCHES = [("{books}now", "haus @year:[3 8]"), ("books", "@kind:{B}"), ("books", "@kind:{b}"), ("{things}next", "@color:{red} @n:[0 4]")]


def run(client, lines):
    for line in lines:
        client.call(*line.split())


def fill(client):
    run(client, BEFORE)
    for n in range(10):
        client.call("HSET", f"book:{n}", "title", "Häuser", "kind", "a;B", "year", n, "v", struct.pack("2f", n, 1))
        client.call("JSON.SET", f"thing:{n}", "$", f'{{"color":"red","n":{n},"v":[1,{n}]}}')


def state(client):
    found = [sorted(client.call("FT.SEARCH", *search, "NOCONTENT")[1:]) for search in SEARCHES]
    return found, set(client.call("FT._LIST")) - {"shapes", "sounds"}, client.call("DBSIZE")


def check(way, old, new):
    until(lambda: state(new) == state(old))
    log = (new.folder / "log").read_text()
    assert way == "restore" or "shapes" in log and "sounds" in log, log
    print(f"{way}: ok")


def standalone(given):
    with servers.stack(given, more=("--appendonly", "yes", "--repl-diskless-sync-delay", 0)) as old, TemporaryDirectory() as copies:
        fill(old)
        old.call("BGREWRITEAOF")
        until(lambda: "aof_rewrite_in_progress:0" in old.call("INFO"))
        with servers.ringmaster(given, 2) as new:
            until(lambda: new.call("REPLICAOF", "127.0.0.1", given.port))
            until(lambda: "master_link_status:up" in new.call("INFO"))
            run(old, AFTER + ["SAVE"])
            check("REPLICAOF", old, new)
        if given.keep:
            shutil.copytree(old.folder / "appendonlydir", given.keep)
        for cores in 1, 2:
            for is_logged in "yes", "no":
                copy = shutil.copytree(old.folder, f"{copies}/{cores}-{is_logged}")
                with servers.ringmaster(given, cores, copy, ("--appendonly", is_logged)) as new:
                    check(f"files with cores {cores} and appendonly {is_logged}", old, new)
        with servers.ringmaster(given, 2) as new:
            until(lambda: new.call("GET", "a") is None)
            tool = [given.binary.with_name("ringmaster-ctl"), "-p", str(new.port + 1), "restore", old.folder / "dump.rdb"]
            assert "shapes" in subprocess.run(tool, capture_output=True, text=True).stderr
            check("restore", old, new)


def cluster(given):
    with contextlib.ExitStack() as stack:
        old = stack.enter_context(servers.stack(given, more=("--cluster-enabled", "yes", "--repl-diskless-sync-delay", 0)))
        old.call("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
        until(lambda: "cluster_state:ok" in old.call("CLUSTER", "INFO"))
        fill(old)
        new = stack.enter_context(servers.running([given.binary, "--cores", 2, "--port", given.port + 1], given.port + 1))
        new.call("CLUSTER", "MEET", "127.0.0.1", given.port)
        until(lambda: new.call("CLUSTER", "REPLICATE", old.call("CLUSTER", "MYID")))
        until(lambda: "master_link_status:up" in new.call("INFO"))
        run(old, AFTER + ["WAIT 1 0"])
        new.call("CLUSTER", "FAILOVER", "TAKEOVER")
        until(lambda: "master_link_status:up" in old.call("INFO"))
        old.call("READONLY")
        check("a replica in a cluster", old, new)


if __name__ == "__main__":
    parser = servers.options(__doc__)
    parser.add_argument("--keep", type=Path, help="copies the AOF of Redis to this folder")
    for way in standalone, cluster:
        way(parser.parse_args())
