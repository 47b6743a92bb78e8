#!/usr/bin/env python3
"""What atomicity over two cores costs on the ingress, beside a standalone redis-server.

usage: units.py [--requests 5000] [--jobs 5000] [--runs 3]

The round trip of a lone client, the requests a second of 50 connections, and the jobs a second of BullMQ (which tests/run
installs). `a` and `b` are keys of different cores. Runs alternate; shown are medians. BullMQ also runs on one
core, and with hash tags on two cores that take no lock: beyond that, the client sets the pace.
"""
import argparse, os, subprocess, time

from servers import HERE, Client, Generator, Server, median, ours, peer

SCRIPT = "redis.call('decr',KEYS[1])return(redis.call('incr',KEYS[2]))"
REQUESTS = {
    "a transaction over two cores": ["MULTI", "DECR a", "INCR b", "EXEC"],
    "a script over two cores": [f"EVAL {SCRIPT} 2 a b"],
    "MGET over two cores": ["MGET a b"],
}
BULLMQ = """
import { Queue, Worker } from 'bullmq';
import Redis from 'ioredis';
const [port, count, ...names] = process.argv.slice(1);
const options = () => ({ connection: new Redis({ host: '127.0.0.1', port, maxRetriesPerRequest: null }) });
const start = performance.now(), each = Math.ceil(count / names.length);
let done = 0;
await Promise.all(names.map((name) => {
  new Worker(name, async () => {}, { ...options(), concurrency: 50 }).on('completed', () => {
    if (++done === each * names.length) { console.log(done / (performance.now() - start) * 1000); process.exit(0); }
  });
  return new Queue(name, options()).addBulk(Array.from({ length: each }, () => ({ name: 'job', data: {} })));
}));
"""


def round_trip(port: int, lines: list[str], count: int) -> float:
    """The median, in microseconds."""
    client, took = Client(port), []
    request = b"".join(Client.encode(line.split()) for line in lines)
    for _ in range(count):
        start = time.perf_counter()
        client.send(request)
        for _ in lines:
            client.read()
        took.append(time.perf_counter() - start)
    return median(took) * 1e6


def throughput(port: int, line: str, count: int) -> float:
    return Generator(port, f"-n {count} -r 100000 --cluster no --command '{line}'").result()["throughput"]


def jobs(port: int, count: int, queues: list[str]) -> float:
    Client(port).call("FLUSHALL")
    return bullmq(port, count, queues)


def bullmq(port: int, count: int, queues: list[str]) -> float:
    words = ["node", "--input-type=module", "-e", BULLMQ, str(port), str(count), *queues]
    return float(subprocess.run(words, cwd=os.path.dirname(HERE), check=True, stdout=subprocess.PIPE).stdout)


def ingress_of(cores: int, options: str = "") -> int:
    return Server(ours(cores=cores) + " --bootstrap yes --ingress-port {other_port} " + options).other_port


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--requests", type=int, default=5000, help="of a lone client; 20 times as many over 50 connections")
    parser.add_argument("--jobs", type=int, default=5000)
    parser.add_argument("--runs", type=int, default=3)
    options = parser.parse_args()
    ingress = ingress_of(2)
    redis = Server(peer("redis", "--cluster-enabled no")).port

    def show(what: str, measure, *arguments, beside: dict[str, int] = {}) -> None:
        runs = [[measure(port, *arguments) for port in (ingress, redis, *beside.values())] for _ in range(options.runs)]
        own, theirs, *others = (median(figures) for figures in zip(*runs))
        more = "".join(f"; {name} {other / theirs:.2f}" for name, other in zip(beside, others))
        print(f"{what}: {own:.0f}, redis-server {theirs:.0f}, ratio {own / theirs:.2f}{more}", flush=True)

    for name, lines in REQUESTS.items():
        show(f"{name}, us", round_trip, lines, options.requests)
    show("MSET of 4 keys a second", throughput, "MSET" + " __key__ __data__" * 4, 20 * options.requests)
    show("COPY a second", throughput, "COPY __key__ copy:__key__ REPLACE", 20 * options.requests)
    beside = {"one core": ingress_of(1)}
    show("BullMQ, jobs a second", jobs, options.jobs, ["jobs"], beside=beside)
    beside["two cores without the lock"] = ingress_of(2, "--ingress-parallel-scripts tagged")
    for queues in (["{a}"], ["{a}", "{b}"]):
        show(f"BullMQ, jobs a second in {' and '.join(queues)}", jobs, options.jobs, queues, beside=beside)


if __name__ == "__main__":
    main()
