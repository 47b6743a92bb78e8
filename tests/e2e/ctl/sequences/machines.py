"""The servers of a sequence."""
import socket, subprocess, time

from resp import Client, Error

PASSWORD, CORES_MAX, PATIENCE = "operator", 3, 60
# The ports of a machine: those of its cores, and its ingress.
PORTS = CORES_MAX + 1
NO_ANSWER = OSError, EOFError, Error


def until(what, condition):
    """Returns the first result of `condition` that is true."""
    end = time.monotonic() + PATIENCE
    while time.monotonic() < end:
        try:
            if result := condition():
                return result
        except NO_ANSWER as error:
            result = error
        time.sleep(0.05)
    raise AssertionError(f"not within {PATIENCE} s: {what} ({result!r})")


def connect(port, *login):
    client = Client(port, PATIENCE, decodes=True)
    client.call("AUTH", *login or [PASSWORD])
    return client


def are_free(ports):
    def is_free(port):
        with socket.socket() as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                return False
            return True

    return all(is_free(port) and is_free(port + 10000) for port in ports)


class Machine:
    def __init__(self, program, folder, port, cores, lines):
        self.program, self.folder, self.port, self.cores = program, folder, port, cores
        self.ingress, self.name, self.process = port + CORES_MAX, f"127.0.0.1:{port}", None
        folder.mkdir()
        (folder / "users.acl").write_text(f"user default on >{PASSWORD} ~* &* +@all\n")
        (folder / "redis.conf").write_text("\n".join([
            f"port {port}", f"ingress-port {self.ingress}", f'dir "{folder}"', "bind 127.0.0.1", "appendonly yes",
            f"requirepass {PASSWORD}", f"masterauth {PASSWORD}", "cluster-secret bus", "repl-diskless-sync-delay 0",
            # On a busy host, the replicas would never be in sync.
            "synchronous-replication-timeout 3500", *lines, ""]))

    def start(self):
        with open(self.folder / "log", "a") as log:
            words = self.program, self.folder / "redis.conf", "--cores", str(self.cores)
            self.process = subprocess.Popen(words, stdout=log, stderr=log, cwd=self.folder)

        def has_loaded():
            assert self.process.poll() is None, f"{self.name} does not start"
            return all(connect(port).info("persistence")["loading"] == "0" for port in self.ports())

        until(f"{self.name} starts", has_loaded)

    def stop(self):
        self.process.terminate()
        assert self.process.wait(PATIENCE) == 0, f"{self.name} has failed to shut down"

    def kill(self):
        if self.process:
            self.process.kill()
            self.process.wait()

    def ports(self):
        return range(self.port, self.port + self.cores)

    def state(self):
        """What a refused command must leave as it is."""
        def place(port):
            lines = [line.split() for line in connect(port).call("CLUSTER", "NODES").splitlines()]
            return [(len(lines), words[0], words[3], words[8:]) for words in lines if "myself" in words[2]]

        client = connect(self.port)
        questions = "ACL LIST", "CONFIG GET *", "FUNCTION LIST WITHCODE", "FT._LIST DEFINITIONS"
        return [*map(place, self.ports()), *(str(client.call(*line.split(), raises=False)) for line in questions),
                client.info("group").get("group_members"), (self.folder / "redis.conf").read_text()]
