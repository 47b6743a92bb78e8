"""Plain clients that append numbers to keys and read them, and the record that finds lost writes and stale reads.

Every write appends a number of its own, so a later write never hides a loss. A number is *known* from the moment at
which a client has the reply to its write, or has read it. Every read that begins after that must contain it. A request
that ends with an error, a timeout or a closed connection may or may not have run.
"""
import collections, itertools, queue, random, socket, threading, time
from typing import NamedTuple

from servers import Client

Address = tuple[str, int]
BROKEN = (OSError, EOFError, ValueError)
LOST, STALE, UNDONE = "lost writes", "stale reads", "writes read and then lost"


def clock(moment: float) -> str:
    """A monotonic time as the servers' logs show it."""
    moment += time.time() - time.monotonic()
    return time.strftime("%H:%M:%S", time.localtime(moment)) + f".{int(moment % 1 * 1000):03}"


class Reply(NamedTuple):
    node: Address
    sent: float
    received: float

    def __str__(self) -> str:
        return f"{self.node[0]}:{self.node[1]} (sent {clock(self.sent)}, answered {clock(self.received)})"


class History:
    """What the clients were told about one key."""

    def __init__(self, key: str):
        self.key, self.lock = key, threading.Lock()
        self.known: dict[bytes, Reply] = {}
        self.acknowledged: dict[bytes, Reply] = {}
        self.incomplete: list[tuple[Reply, set[bytes]]] = []
        self.reads = 0

    def wrote(self, number: bytes, reply: Reply) -> None:
        with self.lock:
            self.acknowledged[number] = reply
            self.known.setdefault(number, reply)

    def read(self, value: bytes | None, reply: Reply) -> None:
        with self.lock:
            self.reads += 1
            if missing := self.missing(value, reply):
                self.incomplete.append((reply, missing))
            for number in (value or b"").split():
                self.known.setdefault(number, reply)

    def missing(self, value: bytes | None, reply: Reply) -> set[bytes]:
        absent = self.known.keys() - (value or b"").split()
        return {number for number in absent if self.known[number].received < reply.sent}

    def judge(self, value: bytes | None, reply: Reply) -> list[tuple[str, str]]:
        """Compares with a read from a cluster at rest. Returns the kind and the description of each new finding."""
        with self.lock:
            findings, gone = [], self.missing(value, reply)
            for number in sorted(gone, key=int):
                kind, verb = (LOST, "acknowledged") if number in self.acknowledged else (UNDONE, "shown")
                first = self.known.pop(number)
                findings.append((kind, f"key {self.key}, value {int(number)}: {verb} by "
                                       f"{self.acknowledged.get(number, first)}, missing on {reply}"))
            for read, missing in self.incomplete:
                # A read that lacks only lost writes is not counted a second time.
                if number := min(missing & self.known.keys(), key=int, default=None):
                    findings.append((STALE, f"key {self.key}, value {int(number)}: known from {self.known[number]}, "
                                            f"missing on {read}"))
            self.incomplete.clear()
            return findings


class ClusterClient:
    """Follows MOVED and ASK. After any other failure it turns to a random node."""

    def __init__(self, nodes: list[Address], timeout: float):
        self.nodes, self.timeout = nodes, timeout
        self.connections: dict[Address, Client] = {}
        self.owners: dict[str, Address] = {}

    def call(self, command: str, key: str, *words: bytes) -> tuple[object, Reply] | None:
        tag = key.partition("}")[0]
        node, asking = self.owners.get(tag) or random.choice(self.nodes), False
        for _ in range(5):
            try:
                if node not in self.connections:
                    self.connections[node] = Client(node, self.timeout)
                if asking:
                    self.connections[node].call("ASKING")
                sent = time.monotonic()
                return self.connections[node].call(command, key, *words), Reply(node, sent, time.monotonic())
            except RuntimeError as error:
                kind, *_, place = str(error).split()
                if kind not in ("MOVED", "ASK"):
                    break
                ip, port = place.rsplit(":", 1)
                node, asking = (ip or node[0], int(port)), kind == "ASK"
                if not asking:
                    self.owners[tag] = node
            except BROKEN:
                self.connections.pop(node, None)
                break
        self.owners.pop(tag, None)
        return None


class Load:
    """Cluster clients, and on each node a writer and a reader that stay there whatever its role becomes."""

    def __init__(self, shards: list[tuple[Address, Address]], keys_of):
        """`keys_of(shard)` returns the histories of the keys that are in use on that shard now."""
        self.shards, self.keys_of, self.nodes = shards, keys_of, [node for shard in shards for node in shard]
        self.numbers, self.done = itertools.count(1), threading.Event()
        # When each node was sent the last write that it acknowledged.
        self.served: dict[Address, float] = collections.defaultdict(float)
        jobs = [(self.roam, ())] * 2
        jobs += [(self.stay, (shard, node, writes)) for shard, pair in enumerate(shards) for node in pair for writes in (True, False)]
        self.threads = [threading.Thread(target=job, args=arguments, daemon=True) for job, arguments in jobs]
        for thread in self.threads:
            thread.start()

    def stop(self) -> None:
        self.done.set()
        for thread in self.threads:
            thread.join()

    def request(self, shard: int, writes: bool) -> tuple[History, tuple]:
        history = random.choice(self.keys_of(shard))
        return history, ("APPEND", history.key, b"%d " % next(self.numbers)) if writes else ("GET", history.key)

    def record(self, history: History, words: tuple, value, reply: Reply) -> None:
        if words[0] == "GET":
            history.read(value, reply)
        else:
            history.wrote(words[2].strip(), reply)
            self.served[reply.node] = reply.sent

    def roam(self) -> None:
        client = ClusterClient(self.nodes, timeout=0.3)
        while not self.done.wait(0.02):
            history, words = self.request(random.randrange(len(self.shards)), random.random() < 0.6)
            if answer := client.call(*words):
                self.record(history, words, *answer)

    def stay(self, shard: int, node: Address, writes: bool) -> None:
        """Does not wait for replies: a master that wakes up must find requests that are newer than its successor."""
        while not self.done.wait(0.07):
            try:
                connection, pending = Client(node, timeout=30), queue.SimpleQueue()
            except OSError:
                continue
            receiver = threading.Thread(target=self.receive, args=(connection, node, pending), daemon=True)
            receiver.start()
            try:
                while receiver.is_alive() and not self.done.wait(0.07):
                    history, words = self.request(shard, writes)
                    pending.put((history, words, time.monotonic()))
                    connection.send(connection.encode(words))
                connection.socket.shutdown(socket.SHUT_RDWR)
            except OSError:
                pass
            pending.put(None)
            receiver.join()

    def receive(self, connection: Client, node: Address, pending: queue.SimpleQueue) -> None:
        for history, words, sent in iter(pending.get, None):
            try:
                value = connection.read()
            except RuntimeError:
                continue
            except BROKEN:
                return
            self.record(history, words, value, Reply(node, sent, time.monotonic()))
