"""What happens to a deployment while the applications run. A standalone Valkey has no slots, so it is left alone where they move."""
import itertools, time

from deployments import PASSWORD, TAGS, Ours, ValkeySentinel, owner, slot_of, until
from hosts import run

SLOTS = list(map(slot_of, TAGS))


def calm(deployment):
    """Nothing. This shows the noise."""
    time.sleep(2)


def moves(deployment):
    """For the slot of each tag: its master, and one on the next host. In a group, that is another core."""
    masters = deployment.masters()
    sources = [owner(masters, slot) for slot in SLOTS]
    return [(slot, source, masters[(masters.index(source) + deployment.cores // 2) % len(masters)]) for slot, source in zip(SLOTS, sources)]


def await_owner(deployment, slot, target):
    until("all masters know the new owner", lambda: all(getattr(owner(deployment.nodes(node.address), slot), "id", None) == target.id
                                                        for node in deployment.masters()))


def move_atomically(deployment, slot, source, target):
    """Moves the slot with up to 800 of its neighbors."""
    around = next(slots for slots in source.slots if slot in slots)
    first, last = max(around[0], slot - 400), min(around[-1], slot + 400)
    until("the migration begins", lambda: deployment.call(source.address, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", first, last, "NODE", target.id))
    await_owner(deployment, slot, target)


def move_by_keys(deployment, slot, source, target):
    """The commands of `redis-cli --cluster reshard`, which cannot be told a slot. It takes 0.5 s, so that clients meet the open slot."""
    call = deployment.call
    call(target.address, "CLUSTER", "SETSLOT", slot, "IMPORTING", source.id)
    call(source.address, "CLUSTER", "SETSLOT", slot, "MIGRATING", target.id)
    batch = call(source.address, "CLUSTER", "COUNTKEYSINSLOT", slot) // 5 + 2
    while keys := call(source.address, "CLUSTER", "GETKEYSINSLOT", slot, batch):
        call(source.address, "MIGRATE", *target.address, "", 0, 10000, "AUTH", PASSWORD, "KEYS", *keys)
        time.sleep(0.1)
    for node in target, source:
        call(node.address, "CLUSTER", "SETSLOT", slot, "NODE", target.id)
    await_owner(deployment, slot, target)


def reshard(deployment):
    """The slots of the applications move with CLUSTER MIGRATESLOTS, and in a cluster once more with MIGRATE."""
    if isinstance(deployment, ValkeySentinel):
        return calm(deployment)
    for way in [move_atomically] + [move_by_keys] * (deployment.mode == "cluster"):
        for move in moves(deployment):
            began = time.monotonic()
            way(deployment, *move)
            time.sleep(max(0, began + 0.7 - time.monotonic()))


def balance(deployment):
    """Hot keys make `slot-balance auto` move a slot of the applications. Valkey is told to make such a move."""
    if isinstance(deployment, ValkeySentinel):
        return calm(deployment)
    masters = deployment.masters()
    source = owner(masters, SLOTS[0])
    client = deployment.connect(source.address)

    def heat():
        own = [node for node in deployment.nodes(source.address) if node.id == source.id]
        others = (key for key in map("hot{}".format, itertools.count()) if owner(own, slot_of(key)))
        # The hottest slot moves first, if it fits on another core.
        keys = [TAGS[0]] * 2 + list(itertools.islice(others, 4 * deployment.cores))
        client.send(b"".join(client.encode(["EVAL", "for i = 1, 500000 do end", 1, key]) for key in keys))
        for _ in keys:
            client.read(raises=False)
    if isinstance(deployment, Ours):
        deployment.call(source.address, "CONFIG", "SET", "slot-balance", "auto")
        until("the slot has moved", lambda: owner(deployment.nodes(source.address), SLOTS[0]).id != source.id or heat())
        deployment.call(source.address, "CONFIG", "SET", "slot-balance", "off")
    else:
        for _ in range(30):
            heat()
            time.sleep(0.1)
        move_atomically(deployment, SLOTS[0], source, next(node for node in masters if node != source and node.address[0] == source.address[0]))


def restart(deployment):
    """A rolling restart with ringmaster-ctl. Valkey's masters fail over first, by CLUSTER FAILOVER or by a coordinated Sentinel."""
    if isinstance(deployment, Ours):
        deployment.restart_all()
    else:
        sigterm(deployment)


def sigterm(deployment):
    """A rolling restart in which Ringmaster gets only the signal."""
    last = deployment.victim(2)
    for host in sorted(deployment.hosts, key=lambda host: host is last):
        deployment.shut_down(host)
        deployment.start(host)
        deployment.heal()


def stay_down(deployment, victim):
    victim.kill()
    time.sleep(3 * deployment.timeout / 1000)
    until("the masters are replaced", lambda: deployment.is_replaced(victim))


def kill(deployment):
    """The servers of a host with masters are killed, and return after three node timeouts."""
    victim = deployment.victim()
    stay_down(deployment, victim)
    deployment.start(victim)


def power(deployment):
    """Like `kill`, but the host is silent, and neither closes nor refuses connections."""
    victim = deployment.victim()
    run(f"{victim.inside} ip rule add priority 1 blackhole")
    stay_down(deployment, victim)
    run(f"{victim.inside} ip rule delete priority 1")
    deployment.start(victim)


SCENARIOS = {scenario.__name__: scenario for scenario in (calm, reshard, balance, restart, kill, sigterm, power)}
