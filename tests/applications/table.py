"""The table of library by scenario."""
import collections, itertools, random, statistics, time

from deployments import DEPLOYMENTS, TAGS
from programs import Programs
from scenarios import SCENARIOS

Result = collections.namedtuple("Result", "errors lost pause failure")
# A late message or a poll of asynq makes a pause of about a second, and a closed connection fails one step of a few features.
NOISE = {"errors": 3, "lost": 0, "pause": 1.3}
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
        # Figures depend on the libraries' timers: Redisson reads the slots every 5 s, and Jedis tests its connections every 30 s.
        time.sleep(random.uniform(0, options.jitter))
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


def figures(rounds, library):
    """A result in which each field has the values of all rounds."""
    rounds = [Result(*zip(*(result for feature, result in results.items() if feature.startswith(library + ":")))) for results in rounds]
    return Result(*zip(*((sum(own.errors), sum(own.lost), max(own.pause), any(own.failure)) for own in rounds)))


def cell(own):
    """Errors and the pause are medians of the rounds. Lost writes are their sum."""
    return f"{statistics.median(own.errors):.0f} / {sum(own.lost)} / {statistics.median(own.pause):.1f}" + "!" * any(own.failure)


def print_table(found, mode, options):
    """The figures of a second server are in parentheses. Then follow those in which each round of the first is worse."""
    cells = {(library, scenario): [figures(found[mode, server, scenario], library) for server in options.servers]
             for library in options.libraries for scenario in options.scenarios}
    both = lambda first, *others: cell(first) + "".join(f" ({cell(other)})" for other in others)
    rows = [[f"{mode.title()} client", *options.scenarios], ["---"] * (1 + len(options.scenarios))]
    rows += [[library, *(both(*cells[library, scenario]) for scenario in options.scenarios)] for library in options.libraries]
    print("", *("| " + " | ".join(f"{text:31}" for text in row) + " |" for row in rows), sep="\n")
    for ((library, scenario), servers), (field, noise) in itertools.product(cells.items(), NOISE.items()):
        own, other = ([round(value, 1) for value in getattr(servers[at], field)] for at in (0, -1))
        if min(own) > max(other) + noise:
            print(f"Worse in every round: {library}, {scenario}, {field}: {own} against {other}")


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
    print(f"\nErrors / lost writes / longest pause in seconds of {' and '.join(options.servers)}. With `!`, a feature has failed.")
    for mode in options.modes:
        print_table(found, mode, options)
    for (mode, server, scenario), rounds in found.items():
        for fault in sorted(set(faults(rounds))):
            print(f"{server}, {mode}, {scenario}: {fault[0]}: {fault[1]}")
            is_good &= fault in faults(found.get((mode, "valkey", scenario), []))
    return is_good
