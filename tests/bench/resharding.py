"""An operator who keeps moving slots between shards during faults, and afterwards finishes the moves that they broke off."""
import binascii, collections, contextlib, itertools, random, threading, time

from history import BROKEN, Address, clock
from servers import Client, wait_until
from shards import ask, is_master

ATOMIC, BY_KEY, JOINED = "atomic moves", "moves key by key", "split shards repaired"


def slot_of(tag: str) -> int:
    return binascii.crc_hqx(tag.encode(), 0) % 16384


def call(node: Address, *words):
    return Client(node, timeout=2).call(*words)


def view_of(node: Address) -> list:
    return call(node, "CLUSTER", "SLOTS")


def is_migrating(node: Address) -> bool:
    jobs = [dict(zip(job[::2], job[1::2])) for job in call(node, "CLUSTER", "GETSLOTMIGRATIONS")]
    return any(job[b"state"] not in (b"success", b"failed", b"cancelled") for job in jobs)


class Resharder:
    def __init__(self, shards: list[tuple[Address, Address]]):
        self.shards, self.counts, self.log = shards, collections.Counter(), []
        self.ids = {node: ask(node, "CLUSTER", "MYID") for shard in shards for node in shard}
        # The shard of each hash tag. The first tag of a shard stays, so that there is always load on it.
        self.homes: dict[str, int] = {}
        self.moving: list[str] = []
        view = view_of(shards[0][0])
        for shard in range(len(shards)):
            tags = list(itertools.islice((tag for tag in map(str, itertools.count()) if self.owner(view, tag) == shard), 3))
            self.homes.update(dict.fromkeys(tags, shard))
            self.moving += tags[1:]
        # The kind and the target of each move that has begun and is not known to have ended.
        self.open: dict[str, tuple[str, int]] = {}

    def tags_of(self, shard: int) -> list[str]:
        return [tag for tag, home in self.homes.items() if shard in (home, self.open.get(tag, (None, None))[1])]

    def owner(self, view: list, tag: str) -> int | None:
        """The shard that owns the slot in a reply to CLUSTER SLOTS."""
        for first, last, (_, _, name, *_), *_ in view:
            if first <= slot_of(tag) <= last:
                return next(i for i, shard in enumerate(self.shards) if name in map(self.ids.get, shard))
        return None

    def run(self, seed: int, masters, done: threading.Event) -> None:
        """Moves one slot after another until `done`. `masters()` returns the masters as a client believes them to be."""
        choice = random.Random(seed)
        while not done.wait(choice.uniform(0, 0.2)):
            tag, kind, step = choice.choice(self.moving), choice.choice([ATOMIC, BY_KEY]), choice.randrange(1, len(self.shards))
            if tag in self.open:
                continue
            self.open[tag] = kind, (self.homes[tag] + step) % len(self.shards)
            self.note(tag, "begins")
            try:
                (self.move_atomically if kind == ATOMIC else self.move_keys)(tag, masters(), done)
                self.close(tag, self.open[tag][1])
            except (RuntimeError, *BROKEN) as error:
                self.note(tag, f"is broken off: {error}")

    def note(self, tag: str, what: str) -> None:
        kind, target = self.open[tag]
        self.log.append(f"{clock(time.monotonic())} slot {slot_of(tag)} {{{tag}}} from shard {self.homes[tag]} to {target} ({kind}) {what}")

    def close(self, tag: str, owner: int) -> None:
        self.note(tag, f"ends on shard {owner}")
        self.counts[self.open[tag][0]] += owner != self.homes[tag]
        self.homes[tag] = owner
        del self.open[tag]

    def move_atomically(self, tag: str, masters: list[Address], done: threading.Event) -> None:
        slot, source, shard = slot_of(tag), masters[self.homes[tag]], self.open[tag][1]
        call(source, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", slot, slot, "NODE", self.ids[masters[shard]])
        while is_migrating(source) and not done.wait(0.03):
            pass
        if self.owner(view_of(source), tag) != shard:
            raise RuntimeError("the source still has the slot")

    def move_keys(self, tag: str, masters: list[Address], done: threading.Event) -> None:
        """The steps of `redis-cli --cluster reshard`. They can be repeated."""
        slot, shard = slot_of(tag), self.open[tag][1]
        source, target = masters[self.homes[tag]], masters[shard]
        if self.owner(view_of(target), tag) != shard:
            call(target, "CLUSTER", "SETSLOT", slot, "IMPORTING", self.ids[source])
            if self.owner(view_of(source), tag) == self.homes[tag]:
                call(source, "CLUSTER", "SETSLOT", slot, "MIGRATING", self.ids[target])
            while keys := call(source, "CLUSTER", "GETKEYSINSLOT", slot, 1):
                # After a MIGRATE that timed out both have the key, and the source has gone on serving it.
                call(source, "MIGRATE", *target, "", 0, 500, "REPLACE", "KEYS", *keys)
                done.wait(0.03)  # Clients shall meet a slot that is half moved.
        for master in dict.fromkeys([target, source, *masters]):
            call(master, "CLUSTER", "SETSLOT", slot, "NODE", self.ids[target])

    def join_split_shards(self) -> None:
        """A master that is replaced during a move may stay a master, of the moved slot or of none. Makes it a replica."""
        for node, other in [pair for shard in self.shards if all(map(is_master, shard)) for pair in (shard, shard[::-1])]:
            with contextlib.suppress(RuntimeError, *BROKEN):
                ranges = [row[:2] for row in view_of(node) if row[2][2] == self.ids[node]]
                if any(first != last for first, last in ranges):
                    continue  # This one has the shard's other slots.
                if ranges:
                    call(node, "CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", *sum(ranges, []), "NODE", self.ids[other])
                    wait_until("the move has ended", lambda: not is_migrating(node), 10)
                call(node, "CLUSTER", "REPLICATE", self.ids[other])
                self.counts[JOINED] += 1
                self.log.append(f"{clock(time.monotonic())} {node} was a second master of its shard, with the slots {ranges}")

    def finish(self, done: threading.Event, seconds: float) -> None:
        """In a whole cluster: ends the open moves, and waits until all nodes agree on the owners."""
        def is_finished() -> bool:
            masters = [node for shard in self.shards for node in shard if is_master(node)]
            try:
                if len(masters) != len(self.shards) or any(map(is_migrating, masters)):
                    return False
                for tag in [tag for tag, (kind, _) in self.open.items() if kind == BY_KEY]:
                    self.move_keys(tag, masters, done)
                views = [view_of(node) for node in self.ids]
            except (RuntimeError, *BROKEN):
                return False
            owners = {tag: {self.owner(view, tag) for view in views} for tag in self.moving}
            if any(len(named) > 1 or None in named for named in owners.values()):
                return False
            for tag, (owner,) in owners.items():
                if tag in self.open:
                    self.close(tag, owner)
                self.homes[tag] = owner  # A failover may have undone a move.
            return True
        wait_until("the moves have ended and all nodes agree on the owners", is_finished, seconds)
