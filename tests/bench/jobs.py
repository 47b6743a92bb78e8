#!/usr/bin/env python3
"""Sidekiq, Celery, RQ and BullMQ while hosts are killed and cut off: is every acknowledged job done?

Each of three hosts has a member of a synchronous group, and Valkey with a Sentinel, so both meet the same faults. The
applications run once for each system, through HAProxy. For the group it deals connections out in turn, with no health
check. For Valkey it looks for the master, as in deployment.md. It still reaches a host that is cut off from the others.

The faults strike the master of the group, that of Valkey, and a replica of the group in turn. An application that ends is
started again. The exit status is 1 if the group has a job that is not done.
"""
import argparse, contextlib, itertools, os, pathlib, shutil, sys, tempfile, time

from hosts import PORT, Host, become_router, cut_off, run, spawn
from servers import HERE, Client, ours, peer, wait_until

VALKEY, SENTINEL, CORE, INGRESS = PORT, PORT + 1, PORT + 2, PORT + 500
BALANCERS = {"group": 6001, "valkey": 6002}
PROGRAMS = f"{HERE}/../.venv/bin"
APPLICATIONS = {"sidekiq": "sidekiq -c 4 -r ./sidekiq_jobs.rb", "celery": f"{PROGRAMS}/python celery_jobs.py",
                "rq": f"{PROGRAMS}/python rq_jobs.py", "bullmq": "node bullmq.mjs"}


class Application:
    """Sends jobs to itself. It prints `sent NAME` when one is acknowledged, and `done NAME` when it runs."""

    def __init__(self, name, system, top, rate):
        self.name, self.system, self.log, self.process = name, system, top / f"{name}-{system}", None
        self.environment = os.environ | {"PORT": str(BALANCERS[system]), "STOP": str(top / "stop"), "PAUSE": str(1 / rate)}

    def supervise(self):
        if not self.process or self.process.poll() is not None:
            with open(self.log, "a") as log, open(f"{self.log}.errors", "a") as errors:
                self.process = spawn(APPLICATIONS[self.name], cwd=f"{HERE}/jobs", env=self.environment, stdout=log, stderr=errors)

    def jobs(self, kind):
        return [line[5:] for line in self.log.read_text().splitlines() if line.startswith(kind + " ")]

    def missing(self):
        return set(self.jobs("sent")) - set(self.jobs("done"))


def watch(applications, seconds, is_over=lambda: False):
    """Keeps the applications running until `is_over`, but at most for this long."""
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        for application in applications:
            application.supervise()
        time.sleep(0.5)
        if is_over():
            return True


def info(host, port, section):
    with contextlib.suppress(OSError, EOFError, RuntimeError):
        return Client((host.ip, port), 2).info(section)
    return {}


def group_master(hosts):
    return next((host for host in hosts if {("group_role", "master"), ("group_in_sync_replicas", "2")} <= info(host, CORE, "group").items()), None)


def valkey_master(hosts):
    replicas = [host for host in hosts if info(host, VALKEY, "replication").get("master_link_status") == "up"]
    are_known = all("slaves=2,sentinels=3" in info(host, SENTINEL, "sentinel").get("master0", "") for host in hosts)
    return are_known and len(replicas) == 2 and next(host for host in hosts if host not in replicas)


def start(host, hosts, top, options):
    valkey, files = peer("valkey").split()[0], [top / f"{host.ip}-{name}.conf" for name in ("valkey", "sentinel")]
    if not files[0].exists():
        files[0].write_text("appendonly yes\nsave ''\n" + f"replicaof {hosts[0].ip} {VALKEY}\n" * (host is not hosts[0]))
        files[1].write_text(f"sentinel monitor main {hosts[0].ip} {VALKEY} 2\nsentinel down-after-milliseconds main {options.timeout}\n"
                            f"sentinel failover-timeout main {3 * options.timeout}\n")
    seeds = " ".join(f"{other.ip}:{CORE}" for other in hosts)
    host.start([f"{valkey} {files[0]} --port {{port}} --dir {{dir}}", f"{valkey} {files[1]} --port {{port}} --dir {{dir}} --sentinel",
                f"{ours(options.binary, options.cores)} --cluster-layout replicated --cluster-seeds {seeds} --ingress-port {INGRESS} "
                f"--ingress-standalone yes --synchronous-replication yes --appendonly yes --cluster-node-timeout {options.timeout}"], top, "")


def start_balancer(hosts, top):
    servers = lambda port: [f"server {host.ip} {host.ip}:{port}" for host in hosts]
    lines = ["defaults", "mode tcp", "maxconn 500", "timeout connect 1s", "timeout client 1h", "timeout server 1h", "option redispatch 1",
             "listen group", f"bind 127.0.0.1:{BALANCERS['group']}", *servers(INGRESS),
             "listen valkey", f"bind 127.0.0.1:{BALANCERS['valkey']}", "option tcp-check", r"tcp-check send info\ replication\r\n",
             "tcp-check expect string role:master", "default-server check inter 1s on-marked-down shutdown-sessions", *servers(VALKEY)]
    (top / "haproxy.cfg").write_text("\n".join(lines) + "\n")
    spawn(f"{shutil.which('haproxy') or PROGRAMS + '/haproxy'} -q -f {top}/haproxy.cfg")


def await_work(hosts, applications):
    wait_until("both systems are whole", lambda: watch(applications, 1, lambda: group_master(hosts) and valkey_master(hosts)))
    before = [len(one.jobs("done")) for one in applications]
    idle = lambda: [one for one, count in zip(applications, before) if len(one.jobs("done")) < count + 3]
    while not watch(applications, 60, lambda: not idle()):
        for application in idle():
            print(f"{application.log} does no jobs, and is restarted", flush=True)
            application.process.kill()


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=18)
    parser.add_argument("--faults", nargs="+", choices=["kill", "partition"], default=["kill", "partition"])
    parser.add_argument("--applications", nargs="+", choices=APPLICATIONS, default=list(APPLICATIONS))
    parser.add_argument("--rate", type=float, default=20, help="jobs a second of each application")
    parser.add_argument("--timeout", type=int, default=2000, help="ms until a master counts as failed; a fault lasts four times as long")
    parser.add_argument("--drain", type=int, default=150, help="seconds for the applications to find their stalled jobs at the end")
    parser.add_argument("--cores", type=int, default=2)
    parser.add_argument("--binary", type=os.path.abspath, help="of Ringmaster, instead of the release build")
    options = parser.parse_args()
    become_router()
    run("ip link set lo up")
    top, hosts = pathlib.Path(tempfile.mkdtemp(prefix="jobs-")), [Host(number) for number in (1, 2, 3)]
    print(f"The logs are in {top}", flush=True)
    for host in hosts:
        start(host, hosts, top, options)
    start_balancer(hosts, top)
    applications = [Application(name, system, top, options.rate) for system in BALANCERS for name in options.applications]
    for number, fault in zip(range(options.rounds), itertools.cycle(options.faults)):
        await_work(hosts, applications)
        masters = {"group": group_master(hosts), "valkey": valkey_master(hosts)}
        victim = [*masters.values(), None][number % 3] or next(host for host in hosts if host is not masters["group"])
        print(f"{time.strftime('%T')} {fault} of {victim.ip}, master of: {' '.join(name for name in masters if masters[name] is victim)}", flush=True)
        if fault == "kill":
            victim.kill()
            watch(applications, options.timeout / 250)
            start(victim, hosts, top, options)
        else:
            with cut_off("whole", victim, *(host for host in hosts if host is not victim)):
                watch(applications, options.timeout / 250)
    await_work(hosts, applications)
    (top / "stop").touch()
    watch(applications, 2)
    missing = lambda: sum(len(one.missing()) for one in applications)
    while (before := missing()) and watch(applications, options.drain, lambda: missing() < before):
        pass
    print(f"{'':20}{'acknowledged':>14}{'not done':>14}{'done twice':>14}")
    for one in applications:
        done = one.jobs("done")
        print(f"{one.system:10}{one.name:10}{len(one.jobs('sent')):14}{len(one.missing()):14}{len(done) - len(set(done)):14}")
    sys.exit(any(one.missing() for one in applications if one.system == "group"))


if __name__ == "__main__":
    main()
