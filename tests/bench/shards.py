"""What the programs about failovers share: shards of a master and a replica, and writers that note what was acknowledged."""
import binascii, itertools, threading, time

from servers import Client, wait_until


def ask(address, *words):
    """The reply, or nothing after an error."""
    try:
        return Client(address, timeout=30).call(*words)
    except (OSError, EOFError, RuntimeError):
        return b""


def is_master(address):
    return b"role:master" in ask(address, "INFO", "replication")


def wait_until_whole(shards, seconds=120):
    def is_whole(node):
        info, view = ask(node, "INFO", "replication"), ask(node, "CLUSTER", "NODES")
        return ((b"link_status:up" in info or b"state=online" in info) and b"fail" not in view and b"disconnected" not in view
                and view.count(b"slave") == len(shards) and b"cluster_state:ok" in ask(node, "CLUSTER", "INFO"))
    nodes = [node for shard in shards for node in shard]

    def are_whole():
        for _ in nodes:  # The node that failed last is asked first, which spares the others.
            if not is_whole(nodes[0]):
                return False
            nodes.append(nodes.pop(0))
        return True
    wait_until("the cluster is whole", are_whole, seconds)


def create(shards):
    """Makes a cluster of pairs of addresses, the master first. Returns a key of each shard."""
    nodes, keys = [node for shard in shards for node in shard], []
    for epoch, node in enumerate(nodes, 1):
        wait_until("the node answers", lambda: ask(node, "CLUSTER", "SET-CONFIG-EPOCH", epoch))
    for i, (master, _) in enumerate(shards):
        slots = range(16384 * i // len(shards), 16384 * (i + 1) // len(shards))
        ask(master, "CLUSTER", "ADDSLOTSRANGE", slots[0], slots[-1])
        keys.append(next(key for key in itertools.count() if binascii.crc_hqx(b"%d" % key, 0) % 16384 in slots))
    for node, other in itertools.combinations(nodes, 2):
        ask(node, "CLUSTER", "MEET", *other)
    for master, replica in shards:
        wait_until("the replica knows its master", lambda: ask(replica, "CLUSTER", "REPLICATE", ask(master, "CLUSTER", "MYID")))
    wait_until_whole(shards)
    return keys


class Writer(threading.Thread):
    """Adds numbers to a set on one node, whatever its role. With `confirms`, only what WAIT 1 confirms counts."""

    numbers = itertools.count()

    def __init__(self, address, key, confirms=False):
        super().__init__(daemon=True)
        self.address, self.key, self.confirms = address, key, confirms
        self.times, self.written, self.refused, self.done = [], set(), 0, threading.Event()
        self.start()

    def run(self):
        client = None
        while not self.done.wait(0.01):
            number = b"%d" % next(self.numbers)
            try:
                client = client or Client(self.address, timeout=30)
                client.call("SADD", self.key, number)
                if not self.confirms or client.call("WAIT", 1, 200) >= 1:
                    self.written.add(number)
                    self.times.append(time.monotonic())
            except RuntimeError as error:
                self.refused += str(error).startswith("CLUSTERDOWN")
            except (OSError, EOFError):
                client = None


def stop(pairs):
    writers = [writer for pair in pairs for writer in pair]
    for writer in writers:
        writer.done.set()
    for writer in writers:
        writer.join()


def wait_for_writes(pairs):
    """Waits until each pair of writers has written once more."""
    now = time.monotonic()
    wait_until("every shard takes writes", lambda: all(any(w.times and w.times[-1] > now for w in pair) for pair in pairs))


def longest_gap(pair):
    times = sorted(moment for writer in pair for moment in writer.times)
    return max(after - before for before, after in zip(times, times[1:]))


def lost(pair):
    """How many of its writes the present master does not have."""
    master = next(writer for writer in pair if is_master(writer.address))
    return len((pair[0].written | pair[1].written) - set(Client(master.address, timeout=30).call("SMEMBERS", master.key)))
