#!/usr/bin/env python3
"""What a group of three processes costs: synchronous against asynchronous writes, and its relay against HAProxy.

Both groups have AOFs. The relay and HAProxy lead to the same master, and are measured with GETs, because a replica
also spends CPU time on each write that it applies. All take turns, and each ratio is the median of those of the rounds.
"""
import argparse, collections, os, pathlib, shutil, tempfile

from servers import HERE, Client, Generator, Server, median, ours, wait_until


def start_group(options, synchronous):
    """Its master, and then its replicas."""
    command = (f"{ours(options.binary, options.cores)} --bind 127.0.0.1 --cluster-layout replicated --ingress-port {{other_port}} "
               f"--appendonly yes --auto-aof-rewrite-percentage 0 --repl-diskless-sync-delay 0 --synchronous-replication {synchronous}")
    room = 2 * options.cores + 2
    master = Server(f"{command} --bootstrap yes", room=room)
    wait_until("it leads", lambda: master.client.info("group").get("group_state") == "ok")
    group = [master] + [Server(f"{command} --cluster-seeds 127.0.0.1:{master.port}", room=room) for _ in range(2)]
    wait_until("the replicas are ready", lambda: is_whole(master))
    return group


def is_whole(master):
    return master.client.call("INFO", "group").count(b"ready=1") == 2


def start_haproxy(options, master):
    folder = tempfile.mkdtemp(prefix="bench-")
    lines = ["global", f"nbthread {options.cores}", "maxconn 400", "listen main", 'bind "127.0.0.1:$PORT"', "mode tcp", "timeout connect 3s",
             "timeout client 1h", "timeout server 1h", f"server master 127.0.0.1:{master.client_port}"]
    pathlib.Path(folder, "haproxy.cfg").write_text("\n".join(lines) + "\n")
    return Server(f"env PORT={{port}} {shutil.which('haproxy') or HERE + '/../.venv/bin/haproxy'} -f haproxy.cfg", folder=folder)


def measure(options, command, servers):
    """Loads the first of the servers. Returns the rate, and the microseconds of CPU time of each per request."""
    before = [server.cpu_seconds() for server in servers]
    load = f"--cluster no -r 100000 -d 64 -c 50 -P {options.depth} -D {options.seconds} --fail-if errors>0 --command '{command}'"
    run = Generator(servers[0].client_port, load).result()
    return run["throughput"], [(server.cpu_seconds() - cpu) * 1e6 / run["counts"]["answered"] for server, cpu in zip(servers, before)]


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=2, help="of each measurement")
    parser.add_argument("--depth", type=int, default=16, help="of the pipelines")
    parser.add_argument("--cores", type=int, default=1, help="of each process, and threads of HAProxy")
    parser.add_argument("--binary", type=os.path.abspath, help="of Ringmaster, instead of the release build")
    options, figures = parser.parse_args(), collections.defaultdict(list)
    groups = {"synchronous": start_group(options, "yes"), "asynchronous": start_group(options, "no")}
    master, replica, _ = groups["synchronous"]
    ways = {"relay": replica, "HAProxy": start_haproxy(options, master)}
    for _ in range(options.rounds):
        for name, group in groups.items():
            figures[f"SETs a second, {name}"].append(measure(options, "SET __key__ __data__", group)[0])
            if not is_whole(group[0]):
                raise SystemExit(f"the {name} master has gone on without a replica")
            wait_until("the replicas have caught up", lambda: Client(group[0].client_port).call("WAIT", 2, 1000) == 2)
        for name, way in ways.items():
            times = measure(options, "GET __key__", [way, master])[1]
            figures[f"us of CPU per GET, {name}"].append(times[0])
            figures[f"us with the master's, {name}"].append(sum(times))
    for figure, (first, second), bound in [("SETs a second", groups, "at least 0.7"), ("us of CPU per GET", ways, "at most 1"), ("us with the master's", ways, "at most 1")]:
        a, b = figures[f"{figure}, {first}"], figures[f"{figure}, {second}"]
        ratios = [x / y for x, y in zip(a, b)]
        print(f"{figure}: {first} {median(a):.2f}, {second} {median(b):.2f}; "
              f"ratio {median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f}); the bound is {bound}")


if __name__ == "__main__":
    main()
