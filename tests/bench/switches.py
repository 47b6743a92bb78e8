#!/usr/bin/env python3
"""Context switches per request on a master and on its replica, both with an AOF, beside Valkey.

One client of the ingress sends a request every 2 ms, so each finds the cores asleep. A figure that grows with the number of cores
shows a request that wakes cores which it does not need. What the idle servers do in the same time is subtracted.
"""
import argparse, time

from group import start_group
from servers import Client, production

# `#` is the number of the request, and `;` separates the commands of a pipeline.
REQUESTS = ["GET a#", "SET a# 1", "MSET a# 1 b# 2", "RENAME a# c#", "MULTI;INCR a#;INCR b#;EXEC", "INCR a#;INCR b#", "RPUSH l# 1;BLPOP k# l# 1",
            "PUBLISH a# 1", "SPUBLISH a# 1", "SUBSCRIBE a#;UNSUBSCRIBE", "SET a# 1;WAIT 1 0", "DBSIZE",
            "EVAL redis.call('INCR','a'..ARGV[1]+1) 0 #"]


def measure(servers, request, count):
    """The switches of each server per request."""
    def switches(work):
        before, start = [server.threads()[1] for server in servers], time.monotonic()
        work()
        return time.monotonic() - start, [(server.threads()[1] - old).total() for server, old in zip(servers, before)]

    def send():
        for number in range(count):
            commands = request.replace("#", str(number)).split(";")
            client.pipeline([Client.encode(command.split()) for command in commands], len(commands))
            time.sleep(0.002)

    client = Client(servers[0].client_port)
    seconds, busy = switches(send)
    idle = switches(lambda: time.sleep(seconds))[1]
    return [max(0, (one - other) / count) for one, other in zip(busy, idle)]


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--cores", type=int, nargs="+", default=[8, 32])
    parser.add_argument("--count", type=int, default=400, help="of each request")
    parser.add_argument("--group", action="store_true", help="a synchronous group instead of REPLICAOF")
    parser.add_argument("--channels", type=int, default=0, help="to which each of 100 other clients subscribes")
    parser.add_argument("requests", nargs="*", default=REQUESTS)
    options = parser.parse_args()
    pairs = {"Valkey": production("valkey")}
    for cores in options.cores:
        group = lambda: start_group(argparse.Namespace(binary=None, cores=cores), "yes")[:2]
        pairs[f"{cores} cores"] = group() if options.group else production("ours", cores=cores)
    listeners = [Client(pair[0].client_port) for pair in pairs.values() for _ in range(100) if options.channels]
    for user, listener in enumerate(listeners):
        listener.pipeline([Client.encode(["SUBSCRIBE", *(f"user:{user}:{n}" for n in range(options.channels))])], options.channels)
    print(f"{'master, replica':44}" + "".join(f"{name:>16}" for name in pairs))
    for request in options.requests:
        cells = ("{:9.1f}{:7.1f}".format(*measure(pair, request, options.count)) for pair in pairs.values())
        print(f"{request:44}" + "".join(cells), flush=True)


if __name__ == "__main__":
    main()
