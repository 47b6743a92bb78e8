"""A deployment, and the steps that its operator can take."""
import contextlib, itertools, random, shlex, signal, subprocess, time

from application import RULES, Application, library
from machines import CORES_MAX, PASSWORD, PATIENCE, PORTS, Machine, connect, until

LAYOUTS = "single", "sentinel", "sharded", "replicated"
MACHINES_MAX = 4
EVERYWHERE = "new_version", "new_password", "new_setting", "bad_input", "typo", "power_cut", "restore_over_data"
STEPS = {
    "single": ("add", "replace", "replace", "replace_offline", "replace_offline", "weak_machine", "restart", "add_core", "form_group"),
    "sentinel": ("add", "remove", "replace", "restart", "fail_over", "fail_over", "add_core", "change_without_one"),
    "sharded": ("add", "remove", "replace", "restart") * 2 + ("rebalance", "weak_machine", "change_without_one"),
    "replicated": ("add", "remove", "replace", "restart") * 2 + ("add_core", "weak_machine", "change_without_one"),
}


class Deployment:
    def __init__(self, programs, folder, first_port, seed):
        self.programs, self.folder, self.first_port = programs, folder, first_port
        self.dice, self.layout = random.Random(seed), LAYOUTS[seed % len(LAYOUTS)]
        # With Sentinel, the first member is the master.
        self.members, self.running, self.numbers, self.history = [], [], itertools.count(1), []
        self.timeout, self.is_synchronous = 0, self.dice.random() < 0.5
        self.app = Application(self.layout != "sharded", self.addresses)

    def addresses(self):
        members = self.members[:1] if self.layout == "sentinel" else self.members
        return [machine.port if self.layout == "sharded" else machine.ingress for machine in members]

    def machine(self, *lines):
        """Starts a server with the settings of the others. It knows nothing of the application."""
        port = next(port for port in itertools.count(self.first_port, PORTS) if all(it.port != port for it in self.running))
        lines = [f"timeout {self.timeout}", *["aclfile users.acl"] * self.dice.randrange(2),
                 *["ingress-standalone yes"] * self.app.is_plain, *["cluster-layout replicated"] * (self.layout == "replicated"),
                 *["synchronous-replication yes"] * (self.is_synchronous and self.layout != "sentinel"), *lines]
        cores = self.dice.randint(2 if self.layout == "sharded" else 1, CORES_MAX)
        machine = Machine(self.programs / "ringmaster", self.folder / f"{next(self.numbers)}-{port}", port, cores, lines)
        self.running.append(machine)
        self.history.append(f"  {machine.name} starts with {cores} cores")
        machine.start()
        return machine

    def ctl(self, *words, lines=None):
        """Returns the exit status and the output. It is killed soon after it has printed that many `lines`."""
        output, request = self.folder / "output", self.folder / "restart"
        entry = next(it for it in self.members if it.process.poll() is None and (it.name not in words or len(self.members) == 1))
        # The only machine has handed over, and the operator turns to its successor.
        if self.layout == "single" and connect(entry.port).fields("CLUSTER", "INFO")["cluster_size"] == "0":
            entry = self.running[-1]
        with output.open("w") as file:
            command = self.programs / "ringmaster-ctl", "-p", entry.port, "-a", PASSWORD, *words
            process = subprocess.Popen(list(map(str, command)), stdin=subprocess.DEVNULL, stdout=file, stderr=file)
        try:
            end = time.monotonic() + 5 * PATIENCE
            while process.poll() is None or request.exists():
                assert time.monotonic() < end, "ringmaster-ctl does not end"
                if request.exists():
                    machine, = [it for it in self.members if int(request.read_text()) in it.ports()]
                    machine.stop()
                    machine.start()
                    request.unlink()
                elif lines is not None and output.read_text().count("\n") >= lines:
                    process.kill()
                time.sleep(0.05 if lines is None else 0.01)
        finally:
            process.kill()
            request.unlink(missing_ok=True)
            self.history.append(f"  $ {shlex.join(map(str, words))}\n{output.read_text()}  exit status {process.wait()}")
        return process.returncode, output.read_text()

    def done(self, *words):
        """The command must succeed, also after interruptions."""
        is_short = words[0] in ("config", "acl", "function")
        for lines in [self.dice.randint(1, 3 if is_short else 20) for _ in range(self.dice.choice([0, 1, 1, 2]))] + [None]:
            if (code := self.ctl(*words, "--yes", lines=lines)[0]) != -signal.SIGKILL:
                break
            # The servers have not seen its end until then.
            is_free = lambda it: it.process.poll() is not None or connect(it.port).call("PUBSUB", "NUMSUB", "ringmaster-ctl:change")[1] == 0
            until("the change is over", lambda: all(map(is_free, self.running)))
        assert code == 0, "the command has failed"

    def refused(self, *words):
        before = [machine.state() for machine in self.running]
        code, text = self.ctl(*words, *["--yes"] * (words[0] != "restore"))
        assert code == 1 and "Nothing was changed" in text, "the command was not refused"
        for machine, old in zip(self.running, before):
            assert (changes := [pair for pair in zip(old, machine.state()) if pair[0] != pair[1]]) == [], changes

    def settle(self):
        """Waits for the end of what the tool has not done."""
        def is_whole():
            for client in (connect(port) for machine in self.members for port in machine.ports()):
                info = client.info("default") | client.fields("CLUSTER", "INFO")
                states = "cluster_state", "group_state", "master_link_status"
                if {info.get(name, "ok") for name in states} - {"ok", "up"} or "fail" in client.call("CLUSTER", "NODES"):
                    return False
            infos = [connect(machine.ingress).info("replication") for machine in self.members if self.layout == "sentinel"]
            return all(info.get("master_link_status", "up") == "up" for info in infos) and self.ctl("status")[0] < 2

        until("all machines work", is_whole)

    def begin(self):
        self.members = [self.machine("bootstrap yes")]
        if self.layout == "sentinel":
            self.members += [self.machine(f"replicaof 127.0.0.1 {self.members[0].ingress}") for _ in range(2)]
        self.settle()
        self.done("acl", "setuser", "app", "on", ">" + self.app.password, *RULES)
        self.new_version()
        self.app.begin()
        if self.layout in ("sharded", "replicated"):
            self.add(2, *["--replicas", 1] * (self.layout == "sharded"))
        self.check()

    def step(self):
        name = self.dice.choice(STEPS[self.layout] if self.dice.random() < 0.65 else EVERYWHERE)
        self.history.append(name)
        getattr(self, name)()
        self.check()

    def check(self):
        for machine in self.running:
            if machine not in self.members:
                machine.kill()
        self.running = list(self.members)
        self.app.check()
        for machine in self.members:
            assert connect(machine.port).call("CONFIG", "GET", "timeout")[1] == str(self.timeout), f"{machine.name} has an old setting"
            for port in machine.ports():
                assert self.app.connect(port).call("FCALL_RO", "version", 0) in self.app.versions, f"{port} has an old version"

    def end(self):
        self.app.has_ended.set()
        for machine in self.running:
            machine.kill()

    def change(self, words, added=(), removed=None):
        # They would break the plain client, or strand the replicas.
        if self.layout in ("single", "sentinel"):
            return self.refused(*words)
        self.done(*words)
        self.members = [machine for machine in [*self.members, *added] if machine is not removed]

    def add(self, count=1, *options):
        if len(self.members) == MACHINES_MAX:
            return self.remove()
        new = [self.machine() for _ in range(count)]
        self.change(["add", *(machine.name for machine in new), *options], new)

    def remove(self):
        if len(self.members) < MACHINES_MAX and self.layout != "sentinel":
            self.add()
            self.check()
        old = self.dice.choice(self.members)
        self.change(["remove", old.name], removed=old)

    def replace(self):
        old, new = self.dice.choice(self.members), self.machine()
        self.change(["replace", old.name, new.name], [new], old)

    def replace_offline(self):
        with self.app.stopped():
            new = self.machine()
            self.done("replace", self.members[0].name, new.name)
            self.members = [new]

    def rebalance(self):
        self.done("rebalance")

    def restart(self):
        file = shlex.quote(str(self.folder / "restart"))
        self.change(["restart", f"echo $RINGMASTER_PORT > {file}~; mv {file}~ {file}; while [ -e {file} ]; do sleep 0.1; done"])

    def form_group(self):
        self.layout = "replicated"
        self.add(2)

    def typo(self):
        self.refused("replace", f"127.0.0.11:{self.members[0].port}", self.machine().name)

    def weak_machine(self):
        lines = self.dice.choice([("appendonly no", 'save ""'), ("maxmemory-policy allkeys-lru",), ("maxmemory 1kb",)])
        with self.app.stopped():
            self.refused("replace", self.dice.choice(self.members).name, self.machine(*lines).name)

    def restore_over_data(self):
        folder = self.folder / f"backup-{next(self.numbers)}"
        assert self.ctl("backup", folder)[0] == 0, "the backup has failed"
        self.refused("restore", folder)

    def bad_input(self):
        (self.folder / "bad.lua").write_text(library("("))
        self.refused(*self.dice.choice([("function", "load", self.folder / "bad.lua", "--replace"), ("acl", "setuser", "app", "off", "+nonsense"),
                                        ("config", "set", "timeout", 1, "maxmemory", 1)]))

    def new_version(self):
        self.app.versions.add(version := next(self.numbers))
        (self.folder / "app.lua").write_text(library(version))
        self.done("function", "load", self.folder / "app.lua", "--replace")
        with self.app.lock:
            self.app.versions = {version}

    def new_password(self):
        old, new = self.app.password, f"password-{next(self.numbers)}"
        self.done("acl", "setuser", "app", ">" + new)
        with self.app.lock:
            self.app.password = new
        self.done("acl", "setuser", "app", "<" + old)

    def new_setting(self):
        self.timeout += 1000
        self.done("config", "set", "timeout", self.timeout)

    @contextlib.contextmanager
    def down(self, machine):
        machine.stop()
        yield
        machine.start()
        self.settle()

    def change_without_one(self):
        with self.down(machine := self.dice.choice(self.members[1:])):
            code, text = self.ctl("config", "set", "timeout", self.timeout + 1000, "--yes")
            # Only a Sentinel knows of a replica that is down.
            assert code == 1 and machine.name in text or self.layout == "sentinel", "the missing machine is not named"
        assert "timeout differs" in self.ctl("status")[1], "the status does not show the difference"
        self.new_setting()

    def add_core(self):
        with self.down(machine := self.dice.choice(self.members)):
            machine.cores = min(machine.cores + 1, CORES_MAX)

    def fail_over(self):
        """What Sentinel does, but with FAILOVER, which loses no write."""
        old, new = self.members[0], self.dice.choice(self.members[1:])
        connect(old.ingress).call("FAILOVER", "TO", "127.0.0.1", new.ingress)
        until("it has handed over", lambda: connect(old.ingress).info("replication")["master_failover_state"] == "no-failover")
        self.members = sorted(self.members, key=lambda machine: machine is not new)
        for machine in self.members:
            connect(machine.ingress).call("REPLICAOF", *("NO", "ONE") if machine is new else ("127.0.0.1", new.ingress))
            connect(machine.ingress).call("CONFIG", "REWRITE")
        self.settle()

    def power_cut(self):
        """All processes end at one moment, so each has only what the tool has saved."""
        def is_replicated(port, offset):
            replicas = [line for name, line in connect(port).info("replication").items() if name.startswith("slave") and "offset=" in line]
            return all(int(line.split("offset=")[1].split(",")[0]) >= offset for line in replicas)

        with self.app.stopped():
            # An asynchronous replica may take over afterwards.
            for port in self.addresses()[:1] if self.app.is_plain else [port for it in self.members for port in it.ports()]:
                offset = int(connect(port).info("replication")["master_repl_offset"])
                until("the replicas have all writes", lambda: is_replicated(port, offset))
            for action in lambda it: it.process.send_signal(signal.SIGSTOP), Machine.kill, Machine.start:
                for machine in self.members:
                    action(machine)
            self.settle()
