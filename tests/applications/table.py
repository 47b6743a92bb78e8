"""The table of library by scenario."""
import collections, itertools, statistics, time

from deployments import DEPLOYMENTS
from programs import INTERVAL, Programs
from scenarios import SCENARIOS

Result = collections.namedtuple("Result", "errors lost pause failure")
# More than the steps between two errors of Spring's expiry check, if no event ever arrives.
STEPS = 13


def elements(deployment, address, key):
    kind = deployment.call(address, "TYPE", key)
    if kind == "stream":
        return {fields[1] for _, fields in deployment.call(address, "XRANGE", key, "-", "+")}
    return set(deployment.call(address, *(["HKEYS", key] if kind == "hash" else ["LRANGE", key, 0, -1])))


def lost_writes(deployment, events):
    """The acknowledged writes that the masters lack, also those of earlier scenarios."""
    route, found, lost = deployment.router(), {}, set()
    for event in events:
        if event.kind == "wrote":
            *keys, element = event.text.split()
            found.update((key, elements(deployment, route(key), key)) for key in keys if key not in found)
            if not any(element in found[key] for key in keys):
                lost.add(event)
    return lost


def observe(deployment, programs, scenario, patience, known_losses):
    """The result of each feature."""
    began, first = time.time(), len(programs.events)
    scenario(deployment)
    deployment.heal()
    stuck = programs.settle(STEPS, patience)
    ended, events = time.time(), programs.events[:]
    lost = lost_writes(deployment, events) - known_losses
    known_losses |= lost
    for feature in sorted(programs.features):
        own = [event for event in events[first:] if event.feature == feature]
        moments = [began, *(event.time for event in own if event.kind == "ok"), ended]
        pause = max(later - earlier for earlier, later in itertools.pairwise(moments)) - INTERVAL
        failure = next((event.text for event in own if event.kind == "wrong"), "it does not recover" if feature in stuck else None)
        yield feature, Result(sum(event.kind == "error" for event in own), sum(event.feature == feature for event in lost), pause, failure)


def run_scenarios(deployment, options):
    programs, losses = None, set()
    for name in options.scenarios * options.rounds:
        if not programs:
            deployment.flush()
            programs = Programs(options.libraries, deployment, options.tuned)
            programs.settle(STEPS, options.patience)
        print(time.strftime("%T"), deployment.top.name, name, flush=True)
        results = dict(observe(deployment, programs, SCENARIOS[name], options.patience, losses))
        with open(deployment.top / "features.log", "a") as log:
            for feature, result in results.items():
                print(name, feature, result.errors, result.lost, f"{result.pause:.2f}", result.failure or "", file=log)
        yield name, results
        # What one scenario has broken must not count against the next.
        if any(result.failure for result in results.values()):
            programs = programs.stop()
    if programs:
        programs.stop()


def cell(rounds, library):
    """Errors and the pause are medians of the rounds. Lost writes are their sum."""
    rounds = [[result for feature, result in results.items() if feature.startswith(library + ":")] for results in rounds]
    errors = statistics.median(sum(result.errors for result in results) for results in rounds)
    pause = statistics.median(max(result.pause for result in results) for results in rounds)
    every = list(itertools.chain(*rounds))
    return f"{errors:.0f} / {sum(result.lost for result in every)} / {pause:.1f}" + "!" * any(result.failure for result in every)


def faults(rounds):
    for feature, result in itertools.chain(*(results.items() for results in rounds)):
        if result.lost:
            yield feature, "it loses writes"
        if result.failure:
            yield feature, result.failure


def run(hosts, top, options):
    """Returns whether Ringmaster has only those faults that Valkey has too."""
    found, is_good = collections.defaultdict(list), True
    for mode, server in itertools.product(options.modes, options.servers):
        deployment = DEPLOYMENTS[mode, server](hosts, top / f"{mode}-{server}", options.cores, options.timeout)
        for scenario, results in run_scenarios(deployment, options):
            found[mode, server, scenario].append(results)
        deployment.stop()
    print("\nErrors / lost writes / longest pause in seconds. With `!`, a feature has failed.")
    for mode in options.modes:
        rows = [[f"{mode.title()} client", "Server", *options.scenarios], ["---"] * (2 + len(options.scenarios))]
        rows += [[library, server.title(), *(cell(found[mode, server, scenario], library) for scenario in options.scenarios)]
                 for library in options.libraries for server in options.servers]
        print("", *("| " + " | ".join(f"{text:15}" for text in row) + " |" for row in rows), sep="\n")
    for (mode, server, scenario), rounds in found.items():
        for fault in sorted(set(faults(rounds))):
            print(f"{server}, {mode}, {scenario}: {fault[0]}: {fault[1]}")
            is_good &= fault in faults(found.get((mode, "valkey", scenario), []))
    return is_good
