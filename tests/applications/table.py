"""The table of library by scenario."""
import collections, itertools, statistics, time

from deployments import DEPLOYMENTS, TAGS
from programs import Programs
from scenarios import SCENARIOS

Result = collections.namedtuple("Result", "errors lost pause failure")
READS = {"stream": ["XRANGE", "-", "+"], "hash": ["HKEYS"], "list": ["LRANGE", 0, -1]}


def elements(client, keys):
    """Yields each key with each of its elements."""
    kinds = client.pipeline([client.encode(["TYPE", key]) for key in keys], 200)
    reads = [READS.get(kind, READS["list"]) for kind in kinds]
    replies = client.pipeline([client.encode([read[0], key, *read[1:]]) for key, read in zip(keys, reads)], 200)
    for key, kind, reply in zip(keys, kinds, replies):
        yield from ((key, element[1][1] if kind == "stream" else element) for element in reply)


def lost_writes(deployment, events):
    """The acknowledged writes that the masters lack, also those of earlier scenarios."""
    writes, route = {event: event.text.split() for event in events if event.kind == "wrote"}, deployment.router()
    # The order is kept, because an element may move on to the next key meanwhile.
    keys = sorted(dict.fromkeys(key for words in writes.values() for key in words[:-1]), key=route)
    found = {pair for address, own in itertools.groupby(keys, route) for pair in elements(deployment.connect(address), list(own))}
    return {event for event, (*keys, element) in writes.items() if not any((key, element) in found for key in keys)}


def settle(programs, options):
    """A feature has recovered when it has worked on each tag, and for longer than a session of Spring takes to expire."""
    return programs.settle(max(len(TAGS), 2 / options.interval + 3), options.patience)


def observe(deployment, programs, scenario, options, known_losses):
    """The result of each feature."""
    began, first = time.time(), len(programs.events)
    scenario(deployment)
    deployment.heal()
    stuck = settle(programs, options)
    ended, events = time.time(), programs.events[:]
    lost = lost_writes(deployment, events) - known_losses
    known_losses |= lost
    for feature in sorted(programs.features):
        own = [event for event in events[first:] if event.feature == feature]
        moments = [began, *(event.time for event in own if event.kind == "ok"), ended]
        pause = max(later - earlier for earlier, later in itertools.pairwise(moments)) - options.interval
        failure = next((event.text for event in own if event.kind == "wrong"), "it does not recover" if feature in stuck else None)
        yield feature, Result(sum(event.kind == "error" for event in own), sum(event.feature == feature for event in lost), pause, failure)


def run_scenarios(deployment, options):
    programs, losses = None, set()
    for name in options.scenarios * options.rounds:
        if not programs:
            deployment.flush()
            programs = Programs(options.libraries, deployment, options.tuned, options.interval)
            settle(programs, options)
        print(time.strftime("%T"), deployment.top.name, name, flush=True)
        results = dict(observe(deployment, programs, SCENARIOS[name], options, losses))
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
