"""Ringmaster and Valkey on three hosts, for cluster clients and for plain ones. All have TLS only, an ACL user, an AOF and replicas."""
import binascii, collections, contextlib, itertools, os, shlex, shutil, signal, socket, ssl, subprocess, time

from hosts import PORT, spawn
from servers import HERE, RELEASE, Client, peer, wait_until

INGRESS, SENTINEL, BALANCER = PORT + 500, PORT + 1, 6001
PASSWORD, APP_USER, APP_PASSWORD = "admin-secret", "app", "app-secret"
Node = collections.namedtuple("Node", "id address flags master slots")


def slot_of(key):
    tag = key.partition("{")[2].partition("}")[0]
    return binascii.crc_hqx((tag or key).encode(), 0) % 16384


# One in the middle of each sixth of the slots.
TAGS = [next(tag for tag in map("{{t{}}}".format, itertools.count()) if slot_of(tag) * 18 // 16384 == 3 * sixth + 1) for sixth in range(6)]


def make_certificates(folder, hosts):
    names = ",".join(f"IP:{ip}" for ip in ["127.0.0.1", *(host.ip for host in hosts)])
    new = "openssl req -x509 -newkey rsa:2048 -nodes"
    lines = [f"{new} -subj /CN=authority -addext keyUsage=keyCertSign -keyout ca.key -out ca.crt",
             f"{new} -subj /CN=server -keyout server.key -out server.crt -CA ca.crt -CAkey ca.key -addext subjectAltName={names} "
             "-addext basicConstraints=CA:FALSE"]
    if shutil.which("keytool"):
        lines.append("keytool -importcert -noprompt -file ca.crt -keystore ca.p12 -storepass public")
    for line in lines:
        subprocess.run(line.split(), cwd=folder, check=True, capture_output=True)


def until(what, condition):
    """Waits for a condition on servers that may be down."""
    def holds():
        with contextlib.suppress(OSError, EOFError, RuntimeError):
            if condition():
                return True
        time.sleep(0.1)
    wait_until(what, holds)


class Deployment:
    """Its files are in `top`, whose parent has the certificates. `timeout` is the ms after which a master counts as failed."""

    def __init__(self, hosts, top, cores, timeout, directives=""):
        self.hosts, self.top, self.certificates = hosts, top, top.parent
        self.cores, self.timeout, self.directives = cores, timeout, directives
        self.tls, self.clients = ssl.create_default_context(cafile=self.certificates / "ca.crt"), {}
        top.mkdir()
        for host in hosts:
            self.start(host)
        self.form()
        self.heal()

    def environment(self):
        return {"MODE": self.mode, "SEEDS": self.seeds(), "READER": f"127.0.0.1:{BALANCER + 1}", "APP_USER": APP_USER,
                "APP_PASSWORD": APP_PASSWORD, "TAGS": " ".join(TAGS), "SSL_CERT_FILE": f"{self.certificates}/ca.crt"}

    def command(self, program, host, port, *lines):
        """Writes the configuration unless it exists, because Sentinel changes it."""
        file, certificates = self.top / f"{host.ip}-{port}.conf", self.certificates
        if not file.exists():
            file.write_text("\n".join([
                "port 0", f"tls-port {port}", f"tls-cert-file {certificates}/server.crt", f"tls-key-file {certificates}/server.key",
                f"tls-ca-cert-file {certificates}/ca.crt", "tls-auth-clients no", "tls-replication yes", f"requirepass {PASSWORD}", *lines, ""]))
        return f"{program} {file} --dir {{dir}}"

    def server(self, program, host, port, *lines):
        return self.command(program, host, port, f"masterauth {PASSWORD}", f"user {APP_USER} on >{APP_PASSWORD} ~* &* +@all -@admin",
                            "appendonly yes", "save ''", "notify-keyspace-events Egx", "tls-cluster yes",
                            f"cluster-node-timeout {self.timeout}", *lines)

    def start(self, host):
        host.start(self.commands(host), self.top, self.directives)

    def shut_down(self, host):
        host.signal(signal.SIGTERM)
        while host.processes:
            host.processes.pop().wait(60)

    def stop(self):
        for host in self.hosts:
            host.kill()

    def form(self):
        pass

    def heal(self):
        """Returns when the deployment could lose any host again."""
        until("the deployment is whole", self.is_whole)

    def connect(self, address):
        client = Client(self.tls.wrap_socket(socket.create_connection(address, 20), server_hostname=address[0]), decodes=True)
        client.call("AUTH", PASSWORD)
        return client

    def call(self, address, *words):
        if address in self.clients:
            with contextlib.suppress(OSError, EOFError):
                return self.clients[address].call(*words)
        self.clients[address] = self.connect(address)
        return self.clients[address].call(*words)

    def fields(self, address, *words):
        return dict(line.split(":", 1) for line in self.call(address, *words).split("\r\n") if ":" in line)

    def nodes(self, address=None):
        """The cluster as this node sees it. For a group, these are the cores of its master."""
        nodes, address = [], address or (self.victim().ip, PORT)
        for words in map(str.split, self.call(address, "CLUSTER", "NODES").splitlines()):
            ip, port = words[1].split("@")[0].split(":")
            ends = [word.split("-") for word in words[8:] if word[0] != "["]
            slots = [range(int(pair[0]), int(pair[-1]) + 1) for pair in ends]
            nodes.append(Node(words[0], (ip if self.mode == "cluster" else address[0], int(port)), words[2], words[3], slots))
        return sorted(nodes, key=lambda node: node.address)

    def masters(self):
        return [node for node in self.nodes() if node.slots]


def owner(nodes, slot):
    return next((node for node in nodes if any(slot in slots for slots in node.slots)), None)


class Cluster(Deployment):
    mode = "cluster"

    def seeds(self):
        return " ".join(f"{host.ip}:{PORT}" for host in self.hosts)

    def addresses(self):
        return [(host.ip, PORT + core) for host in self.hosts for core in range(self.cores)]

    def victim(self, turn=0):
        return self.hosts[turn % 3]

    def is_replaced(self, victim):
        other = next(host for host in self.hosts if host is not victim)
        return not any(node.slots and node.address[0] == victim.ip for node in self.nodes((other.ip, PORT)))

    def is_in_sync(self, address):
        cluster = self.fields(address, "CLUSTER", "INFO")
        return (cluster["cluster_state"] == "ok" and cluster.get("cluster_synchronous_replication", "off") in ("ok", "off")
                and self.fields(address, "INFO", "replication").get("master_link_status", "up") == "up")

    def is_whole(self):
        def is_even(nodes):
            roles = collections.Counter((node.address[0], bool(node.slots)) for node in nodes
                                        if "fail" not in node.flags and (node.slots or "slave" in node.flags))
            return list(roles.values()) == [self.cores // 2] * 6
        return all(is_even(self.nodes(address)) and self.is_in_sync(address) for address in self.addresses())

    def router(self):
        """A function from a key to the address that has it now."""
        masters = self.masters()
        return lambda key: owner(masters, slot_of(key)).address

    def flush(self):
        for master in self.masters():
            self.call(master.address, "FLUSHALL")


class Plain(Deployment):
    """Clients come through HAProxy, whose second port is for reads from replicas."""
    mode = "plain"

    def seeds(self):
        return f"127.0.0.1:{BALANCER}"

    def form(self):
        lines = ["global", "nbthread 1", "defaults", "mode tcp", "maxconn 500", "timeout connect 1s", "timeout client 1h", "timeout server 1h",
                 "option redispatch 1"]
        for port, role in enumerate(["master", "slave"], BALANCER):
            lines += [f"listen {role}", f"bind 127.0.0.1:{port}", *self.health_check(role)]
            lines += [f"server {host.ip} {host.ip}:{self.port}" for host in self.hosts]
        (self.top / "haproxy.cfg").write_text("\n".join(lines) + "\n")
        self.heal()
        program = os.environ.get("HAPROXY") or shutil.which("haproxy") or f"{HERE}/../.venv/bin/haproxy"
        self.balancer = spawn(f"{program} -q -f {self.top}/haproxy.cfg")
        until("HAProxy leads to the master", lambda: all(self.connect(("127.0.0.1", BALANCER)).call("SET", "a", 1) for _ in range(6)))

    def stop(self):
        super().stop()
        self.balancer.kill()
        self.balancer.wait()

    def victim(self, turn=0):
        return next(filter(self.is_master, self.hosts), None)

    def is_replaced(self, victim):
        return any(self.is_master(host) for host in self.hosts if host is not victim)

    def router(self):
        address = self.victim().ip, self.port
        return lambda key: address

    def flush(self):
        self.call((self.victim().ip, self.port), "FLUSHALL")


class Ours:
    def commands(self, host):
        seeds = " ".join(f"{other.ip}:{PORT}" for other in self.hosts)
        return [self.server(f"{RELEASE}/ringmaster", host, PORT, f"cores {self.cores}", f"cluster-seeds {seeds}", *self.layout)]

    def restart_all(self):
        """`ringmaster-ctl restart`. Its command leaves the address in a file, and waits until this program has removed that."""
        wish = self.top / "restart"
        command = f"echo $RINGMASTER_HOST > {wish}.new; mv {wish}.new {wish}; while [ -e {wish} ]; do sleep 0.1; done"
        with open(self.top / "ctl.log", "a") as log:
            tool = spawn(f"{RELEASE}/ringmaster-ctl -h {self.hosts[0].ip} -p {PORT} -a {PASSWORD} --tls --cacert {self.certificates}/ca.crt "
                         f"restart --yes {shlex.quote(command)}", stdout=log, stderr=log)
        while tool.poll() is None:
            time.sleep(0.05)
            if wish.exists():
                host = next(host for host in self.hosts if host.ip == wish.read_text().strip())
                self.shut_down(host)
                self.start(host)
                wish.unlink()
        if tool.returncode:
            raise SystemExit(f"the restart has failed: see {log.name}")


class OurCluster(Ours, Cluster):
    layout = ["cluster-replicas 1"]


class OurGroup(Ours, Plain):
    port = INGRESS
    layout = ["cluster-layout replicated", f"ingress-port {INGRESS}", "ingress-standalone yes", "synchronous-replication yes"]

    def health_check(self, role):
        return []

    def is_master(self, host):
        return self.fields((host.ip, PORT), "INFO", "group")["group_role"] == "master"

    def is_whole(self):
        views = [self.fields((host.ip, PORT), "INFO", "group") for host in self.hosts]
        masters = [view for view in views if view["group_role"] == "master"]
        return (all(view["group_state"] == "ok" and view["group_reachable_voters"] == "3" for view in views) and len(masters) == 1
                and sum("role=replica" in text and "ready=1" in text for text in masters[0].values()) == 2)


class ValkeyCluster(Cluster):
    """A process for each core. What Ringmaster does by itself, an operator does here with CLUSTER FAILOVER."""

    def commands(self, host):
        return [self.server(peer("valkey").split()[0], host, PORT + core, "cluster-enabled yes", "cluster-allow-replica-migration no")
                for core in range(self.cores)]

    def form(self):
        half = self.cores // 2
        self.pairs = [((host.ip, PORT + core), (self.hosts[(index + 1 + core % 2) % 3].ip, PORT + half + core))
                      for index, host in enumerate(self.hosts) for core in range(half)]
        until("the servers answer", lambda: all(self.call(address, "PING") for address in self.addresses()))
        for index, (master, _) in enumerate(self.pairs):
            self.call(master, "CLUSTER", "ADDSLOTSRANGE", 16384 * index // len(self.pairs), 16384 * (index + 1) // len(self.pairs) - 1)
        for epoch, address in enumerate(self.addresses(), 1):
            self.call(address, "CLUSTER", "SET-CONFIG-EPOCH", epoch)
        for address in self.addresses()[1:]:
            self.call(address, "CLUSTER", "MEET", *self.addresses()[0])
        for master, replica in self.pairs:
            until("the replica knows its master", lambda: self.call(replica, "CLUSTER", "REPLICATE", self.call(master, "CLUSTER", "MYID")))

    def promote(self, address):
        is_known = lambda: all(any(node.slots and node.address == address for node in self.nodes(other)) for other in self.addresses())
        asked = 0

        def ask():
            nonlocal asked
            if time.monotonic() > asked + 6 and self.call(address, "ROLE")[0] != "master":
                self.call(address, "CLUSTER", "FAILOVER")
                asked = time.monotonic()
        until("the replica has taken over", lambda: ask() or is_known())

    def heal(self):
        until("the replicas are in sync", lambda: all(map(self.is_in_sync, self.addresses())))
        for master, _ in self.pairs:
            self.promote(master)
        super().heal()

    def shut_down(self, host):
        for master, replica in self.pairs:
            if master[0] == host.ip:
                self.promote(replica)
        super().shut_down(host)


class ValkeySentinel(Plain):
    port = PORT

    def commands(self, host):
        program, first = peer("valkey").split()[0], self.hosts[0]
        watch = [f"monitor main {first.ip} {PORT} 2", f"auth-pass main {PASSWORD}", f"down-after-milliseconds main {self.timeout}",
                 f"failover-timeout main {3 * self.timeout}"]
        return [self.server(program, host, PORT, *[f"replicaof {first.ip} {PORT}"] * (host is not first)),
                self.command(program, host, SENTINEL, *(f"sentinel {line}" for line in watch)) + " --sentinel"]

    def health_check(self, role):
        # A failed master returns as a master. It has no replica then, which keeps clients away from it.
        sign = "state=online" if role == "master" else "role:slave"
        return ["option tcp-check", rf"tcp-check send auth\ {PASSWORD}\r\ninfo\ replication\r\n", f"tcp-check expect string role:{role}",
                f"tcp-check expect string {sign}", "default-server check check-ssl verify none inter 500ms fall 2 rise 1 on-marked-down shutdown-sessions"]

    def is_master(self, host):
        return self.call((host.ip, PORT), "ROLE")[0] == "master"

    def is_whole(self):
        masters = list(filter(self.is_master, self.hosts))
        return (len(masters) == 1 and self.call((masters[0].ip, PORT), "INFO", "replication").count("state=online") == 2
                and all(f"status=ok,address={masters[0].ip}:{PORT},slaves=2,sentinels=3" in self.call((host.ip, SENTINEL), "INFO", "sentinel")
                        for host in self.hosts))

    def shut_down(self, host):
        if self.is_master(host):
            until("Sentinel begins", lambda: self.call((host.ip, SENTINEL), "SENTINEL", "FAILOVER", "main", "COORDINATED"))
            until("a replica has taken over", lambda: not self.is_master(host) and self.is_whole())
        super().shut_down(host)


DEPLOYMENTS = {("cluster", "ringmaster"): OurCluster, ("cluster", "valkey"): ValkeyCluster,
               ("plain", "ringmaster"): OurGroup, ("plain", "valkey"): ValkeySentinel}
