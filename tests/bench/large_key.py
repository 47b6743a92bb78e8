#!/usr/bin/env python3
"""What writes to one large key cost the other clients while that key is saved."""
import pathlib, random, socket, threading, time

from servers import Client, Server, ours, run_one_of, standalone, wait_until

# For each type: the first command, the Lua arguments that add element i, and a write to element {}.
TYPES = {
    "hash": ("PING", "'HSET', 'b', i, text", "HSET b {} v"),
    "expiring-hash": ("PING", "'HSETEX', 'b', 'EX', 9000 + i, 'FIELDS', 1, i, text", "HPEXPIRE b 1 FIELDS 1 {}"),
    "set": ("PING", "'SADD', 'b', text", "SPOP b"),
    "zset": ("PING", "'ZADD', 'b', i, 'm' .. i", "ZINCRBY b 1000 m{}"),
    "list": ("PING", "'RPUSH', 'b', text", "LSET b {} v"),
    "stream": ("PING", "'XADD', 'b', i .. '-0', 'f', text", "XDEL b {}-0"),
    "pending": ("XGROUP CREATE b g 0 MKSTREAM", "'XCLAIM', 'b', 'g', 'c', 0, redis.call('XADD', 'b', i .. '-0', 'f', 'v'), 'FORCE', 'JUSTID'", "XACK b g {}-0"),
    "string": ("PING", "'APPEND', 'b', text .. text .. text", "SETBIT b {}00 1"),
    "json": ("JSON.SET b $ {}", "'JSON.SET', 'b', '$.m' .. i, '\"' .. text .. '\"'", "JSON.DEL b $.m{}"),
}
SLOT = 3300


def to_file(server, command, field, preamble="yes"):
    server.client.call("CONFIG", "SET", "aof-use-rdb-preamble", preamble)
    server.client.call(command)
    return lambda: server.client.info("persistence")[field] == "1"


def sync(port):
    """Reads a snapshot as `redis-cli --rdb` does."""
    def read():
        with socket.create_connection(("127.0.0.1", port)) as link, link.makefile("rb") as stream:
            for request in b"REPLCONF capa eof\r\n", b"REPLCONF rdb-only 1\r\n":
                link.sendall(request)
                stream.readline()
            link.sendall(b"SYNC\r\n")
            mark, tail = next(line for line in stream if line.strip()).strip().removeprefix(b"$EOF:"), b""
            while not tail.endswith(mark) and (more := stream.read1(1 << 20)):
                tail = (tail + more)[-len(mark):]
    reader = threading.Thread(target=read)
    reader.start()
    return reader.is_alive


def migration(server):
    core, target = Client(server.port), server.target.client.call("CLUSTER", "MYID")
    core.call("CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", SLOT, SLOT, "NODE", target)

    def is_running():
        state = core.call("CLUSTER", "GETSLOTMIGRATIONS")[0]
        assert b"failed" not in state, state
        return b"success" not in state
    return is_running


SAVES = {
    "bgsave": lambda server: to_file(server, "BGSAVE", "rdb_bgsave_in_progress"),
    "rewrite": lambda server: to_file(server, "BGREWRITEAOF", "aof_rewrite_in_progress"),
    "commands": lambda server: to_file(server, "BGREWRITEAOF", "aof_rewrite_in_progress", "no"),
    "core-sync": lambda server: sync(server.port),
    "process-sync": lambda server: sync(server.other_port),
    "migration": migration,
}


def measure(server, save, write, elements):
    writer, other = Client(server.other_port), Client(server.port)
    if save is migration:
        other.call("CLUSTER", "MEET", "127.0.0.1", server.target.port)
        wait_until("they have met", lambda: b"cluster_state:ok" in server.target.client.call("CLUSTER", "INFO"))
        wait_until("they have met", lambda: b"handshake" not in other.call("CLUSTER", "NODES"))
    used = lambda: int(server.client.info("memory")["used_memory"])
    cpu_ms = lambda path: int(path.read_text().split()[0]) / 1e6
    core = max(pathlib.Path(f"/proc/{server.pid}/task").glob("*/schedstat"), key=cpu_ms)
    start = peak = used()
    before, longest, is_running = cpu_ms(core), 0, save(server)
    while is_running():
        writer.call(*write.format(random.randrange(1, elements)).split(), raises=save is not migration)
        other.call("PING")
        now = cpu_ms(core)
        before, longest, peak = now, max(longest, now - before), max(peak, used())
        time.sleep(0.001)
    return f"{longest:.0f} ms {(peak - start) / 1e6:3.0f} MB"


def stalls(elements=2_000_000, types=tuple(TYPES), saves=tuple(SAVES)):
    """The most CPU time that the core spends on one round of a write, a PING and two INFOs, and the rise of used_memory."""
    saves = [save for save in SAVES if save in saves]  # The migration takes the key away.
    print(f"{'':14}" + "".join(f"{save:>16}" for save in saves))
    for kind in types:
        create, add, write = TYPES[kind]
        server = standalone("ours", "--bind 127.0.0.1 --repl-diskless-sync-delay 0", cores=2)
        server.target, core = Server(ours() + " --bind 127.0.0.1"), Client(server.port)
        core.call(*create.split())
        fill = f"for i = ARGV[1], ARGV[2] do local text = redis.sha1hex(i) redis.call({add}) end"
        for first in range(0, elements, 10_000):
            core.call("EVAL", fill, 1, "b", first + 1, min(first + 10_000, elements))
        print(f"{kind:14}" + "".join(f"{measure(server, SAVES[save], write, elements):>16}" for save in saves), flush=True)
        server.stop()
        server.target.stop()


if __name__ == "__main__":
    run_one_of(__doc__, stalls)
