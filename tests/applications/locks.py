"""Redisson's locks across failovers. Locks.java has the check."""
import collections, itertools, time

from deployments import DEPLOYMENTS, until
from hosts import cut_off
from programs import Programs

# In the first, the master lives long enough to grant locks that no replica has.
FAULTS = ["partition and kill", "kill", "partition", "partition and kill", "shutdown"]


def fail_over(deployment, fault, victim):
    others = [host for host in deployment.hosts if host is not victim]
    with cut_off("whole", victim, *(others if "partition" in fault else [])):
        if "kill" in fault:
            time.sleep(0.5)
            victim.kill()
        elif fault == "shutdown":
            deployment.shut_down(victim)
        until("the masters are replaced", lambda: deployment.is_replaced(victim))
    if not victim.processes:
        deployment.start(victim)
    deployment.heal()


def count_double_holds(hosts, top, mode, synchronous, options):
    deployment = DEPLOYMENTS[mode, "ringmaster"](hosts, top / f"{mode}-synchronous-{synchronous}", options.cores, options.timeout,
                                                 f"--synchronous-replication {synchronous} --cluster-role-balance-delay 1000")
    programs = Programs(["locks"], deployment, interval=options.interval)
    doubles = lambda: sum(event.kind == "wrong" for event in programs.events)

    def await_work(steps):
        if stuck := programs.settle(steps, 90):
            raise SystemExit(f"no progress of {', '.join(stuck)}")
    for number, fault in zip(range(1, options.failovers + 1), itertools.cycle(FAULTS)):
        await_work(2)
        print(time.strftime("%T"), deployment.top.name, number, fault, flush=True)
        fail_over(deployment, fault, deployment.victim(number))
        if synchronous == "no" and doubles():
            break
    await_work(20)
    programs.stop()
    deployment.stop()
    steps = collections.Counter(event.feature.split("{")[0] for event in programs.events if event.kind == "ok")
    print(f"{deployment.top.name}: {number} failovers, {doubles()} locks with two holders. {steps['locks:refused']} held locks were "
          f"refused to the rival, and the contended lock was taken {steps['locks:contended']} times.", flush=True)
    return doubles()


def run(hosts, top, options):
    """Returns whether there are two holders with asynchronous replication, which proves the check, and none with synchronous."""
    return all([bool(count_double_holds(hosts, top, mode, synchronous, options)) == (synchronous == "no")
                for mode in options.modes for synchronous in ("no", "yes")])
