"""An application with a user, a function and an index, which writes all the time and knows what was acknowledged."""
import contextlib, itertools, threading

from machines import Error, connect

KEYS = [f"app:log:{n}" for n in range(24)]
DOCUMENTS = 30
RULES = "~app:*", "+@all", "-@admin"
# What any client of Redis must expect during a restart or a failover.
PASSING = "MOVED", "ASK", "TRYAGAIN", "CLUSTERDOWN", "LOADING", "READONLY", "MASTERDOWN", "UNBLOCKED", "ERR The server is shutting"


def library(version):
    return f"""#!lua name=app
redis.register_function('append', function(keys, args) redis.call('RPUSH', keys[1], args[1]) return {version} end)
redis.register_function{{function_name='version', flags={{'no-writes'}}, callback=function() return {version} end}}"""


class Application:
    """A cluster client, or a plain one. That also has a second database, and keys of several slots in one command."""

    def __init__(self, is_plain, addresses):
        self.is_plain, self.addresses, self.password, self.versions = is_plain, addresses, "first", {1}
        self.clients, self.routes, self.numbers, self.faults = {}, {}, itertools.count(), []
        self.acknowledged = {key: [] for key in KEYS}
        self.lock, self.has_ended = threading.RLock(), threading.Event()
        self.thread = threading.Thread(target=self.run, daemon=True)

    def connect(self, port):
        return connect(port, "app", self.password)

    def call(self, key, *words):
        for redirections in itertools.count():
            addresses = self.addresses()
            port = self.routes.pop(key, None) or addresses[next(self.numbers) % len(addresses)]
            client = self.clients.pop(port, None) or self.connect(port)
            reply = client.call(*words, raises=False)
            self.clients[port] = client
            if not isinstance(reply, Error):
                self.routes[key] = port
                return reply
            if self.is_plain or redirections == 5 or not str(reply).startswith("MOVED"):
                raise reply
            self.routes[key] = int(str(reply).rsplit(":", 1)[1])

    def begin(self):
        for n in range(DOCUMENTS):
            self.call(n, "HSET", f"app:doc:{n}", "text", "hello")
        for line in "FT.CREATE notes PREFIX 1 app:doc: SCHEMA text TEXT", "FT.ALIASADD current notes":
            self.call(0, *line.split())
        if self.is_plain:
            client = self.connect(self.addresses()[0])
            for line in "SELECT 1", "MSET app:a 1 app:b 2":
                client.call(*line.split())
        self.thread.start()

    def append(self, key):
        number = str(next(self.numbers))
        version = self.call(key, "FCALL", "append", 1, key, number)
        self.acknowledged[key].append(number)
        assert version in self.versions, f"{key} has run version {version}, not {self.versions}"

    def run(self):
        for key in itertools.cycle(KEYS):
            if self.has_ended.wait(0.02):
                return
            with self.lock:
                try:
                    self.append(key)
                except Exception as error:
                    is_passing = str(error).startswith(PASSING[2 if self.is_plain else 0:])
                    if not is_passing and not isinstance(error, (OSError, EOFError)):
                        self.faults.append(error)

    @contextlib.contextmanager
    def stopped(self):
        with self.lock:
            for client in self.clients.values():
                client.file.close()
                client.socket.close()
            self.clients, self.routes = {}, {}
            yield

    def check(self):
        """Uses everything once, on new connections. No error is tolerated."""
        with self.stopped():
            assert not self.faults, f"the load has got {self.faults[:3]}"
            for key in KEYS:
                self.append(key)
                stored, wanted = self.call(key, "LRANGE", key, 0, -1), self.acknowledged[key]
                assert len(set(stored)) == len(stored), f"{key} has a write twice"
                assert [it for it in stored if it in wanted] == wanted, f"{key} has {stored}, not {wanted}"
            for n in range(DOCUMENTS):
                assert self.call(n, "HGET", f"app:doc:{n}", "text") == "hello", f"document {n} is lost"
            for client in map(self.connect, self.addresses()):
                assert client.call("FT.SEARCH", "current", "hello", "LIMIT", 0, 0) == [DOCUMENTS], "a search misses documents"
                if self.is_plain:
                    client.call("SELECT", 1)
                    assert client.call("MGET", "app:a", "app:b") == ["1", "2"], "database 1 has lost keys"
