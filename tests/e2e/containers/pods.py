"""The three processes of a manifest in tuning/containers, without a container engine.

Each pod has its own network namespace on a bridge, is process 1, has no capabilities, and runs the manifest's command
line under the seccomp profile. A private /etc/hosts stands in for the name server.
"""

import os
import signal
import subprocess
import sys
import time
import urllib.request
from contextlib import contextmanager
from pathlib import Path

import redis
import yaml
from redis.backoff import NoBackoff
from redis.retry import Retry

HERE = Path(__file__).resolve().parent
MANIFESTS = HERE.parents[2] / "tuning/containers"
FOLDER = Path("/run/pods")
SECRET = FOLDER / "secret"
PORTS = (6379, 6380)


def shell(script):
    done = subprocess.run(["bash", "-ec", script], capture_output=True, text=True)
    assert done.returncode == 0, f"{script}: {done.stderr}"
    return done.stdout


def isolate():
    """Runs this program again in namespaces of its own. All its processes, files and networks end with it."""
    if os.getpid() != 1:
        user = ["--map-root-user"] if os.geteuid() else []
        unshare = ["unshare", *user, "--net", "--pid", "--mount-proc", "--kill-child", sys.executable, *sys.argv]
        # Without RESOLV_MULTI a name has only its first address in /etc/hosts.
        os.execvpe("unshare", unshare, {"PATH": os.environ["PATH"] + ":/usr/sbin", "RESOLV_MULTI": "on"}
                   | {name: value for name, value in os.environ.items() if name.startswith("PYTHON")})
    shell(f"""mount -t tmpfs none /run; mkdir -p {SECRET}; touch /run/hosts; mount --bind /run/hosts /etc/hosts
        ip link set lo up; ip link add pods address 02:00:00:00:00:01 up type bridge; ip addr add 10.0.0.1/24 dev pods""")


def wait_until(what, fault):
    """Waits until `fault` returns nothing, and returns the seconds that it took."""
    start = time.monotonic()
    while True:
        try:
            why = fault()
        except (OSError, redis.RedisError) as error:
            why = repr(error)
        if not why:
            return time.monotonic() - start
        assert time.monotonic() - start < 60, f"waited in vain until {what}: {why}"
        time.sleep(0.2)


class Pod:
    def __init__(self, name, args, probes):
        self.name, self.probes, self.data, self.host, self.process = name, probes, FOLDER / name, None, None
        self.data.mkdir()
        self.args = [SECRET / Path(args[0]).name] + [self.data if arg == "/data" else arg for arg in args[1:]]

    @property
    def ip(self):
        return f"10.0.0.{self.host}"

    def start(self, binary, more):
        # The hardware address follows from the IP address, so that no neighbour has to forget an old one.
        shell(f"""ip netns add {self.name}
            ip link add pod{self.host} master pods up type veth peer eth0 netns {self.name}
            ip -n {self.name} link set eth0 address 02:00:00:00:00:{self.host:02x} up
            ip -n {self.name} addr add {self.ip}/24 dev eth0; ip -n {self.name} link set lo up""")
        self.launch(binary, more)

    def launch(self, binary, more):
        engine = f"nsenter --net=/run/netns/{self.name} unshare --pid --kill-child setpriv --bounding-set=-all"
        command = [*engine.split(), sys.executable, HERE / "confined.py", binary, *self.args, *more]
        with open(self.data / "log", "a") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=log, start_new_session=True)

    def terminate(self):
        os.killpg(self.process.pid, signal.SIGTERM)

    def remove(self, orderly):
        """After `terminate`, or as a lost host ends: without a last packet."""
        if orderly:
            assert self.process.wait(60) == 0
        shell(f"ip link del pod{self.host}; ip netns del {self.name}")
        if not orderly:
            os.killpg(self.process.pid, signal.SIGKILL)
            self.process.wait()
            shell(f"for lock in {self.data}/*/nodes.conf.lock; do flock $lock true; done")


def http_probe(get):
    return lambda pod: urllib.request.urlopen(f"http://{pod.ip}:{get['port']}{get['path']}", timeout=5).status == 200


def command_probe(command):
    confined = [sys.executable, HERE / "confined.py", "/usr/bin/env", *command]
    run = lambda pod: subprocess.run(["nsenter", f"--net=/run/netns/{pod.name}", *confined], capture_output=True)
    return lambda pod: run(pod).returncode == 0


def kubernetes(file="kubernetes.yaml"):
    """The name for clients, and the pods."""
    objects = {one["kind"]: one for one in yaml.safe_load_all((MANIFESTS / file).read_text())}
    service, stateful = objects["Service"]["metadata"]["name"] + ".shop.svc", objects["StatefulSet"]
    (container,) = stateful["spec"]["template"]["spec"]["containers"]
    probes = [http_probe(container[kind + "Probe"]["httpGet"]) for kind in ("startup", "readiness", "liveness")]
    pods = []
    for i in range(stateful["spec"]["replicas"]):
        name, args = f"{stateful['metadata']['name']}-{i}", container["args"]
        for variable in container["env"]:
            field = variable["valueFrom"]["fieldRef"]["fieldPath"]
            value = {"metadata.name": name, "metadata.namespace": "shop"}[field]
            args = [arg.replace(f"$({variable['name']})", value) for arg in args]
        pods.append(Pod(f"{name}.{service}", args, probes))
    return service, pods


def compose():
    services = yaml.safe_load((MANIFESTS / "compose.yaml").read_text())["services"]
    return None, [
        Pod(name, one["entrypoint"][1:] + one["command"], [command_probe(one["healthcheck"]["test"][1:])])
        for name, one in services.items()
    ]


class Cluster:
    def __init__(self, binary, manifest, login):
        self.binary, self.login, (self.service, self.pods) = binary, login, manifest()
        self.name, self.connections = self.service or self.pods[0].name, {}
        self.free_hosts = iter(range(10, 255))

    def start(self, pods, hosts=None, more=()):
        """Starts `pods` at these addresses, or at new ones."""
        for pod, host in zip(pods, hosts or self.free_hosts):
            pod.host = host
        with open("/etc/hosts", "r+") as names:  # One write of the same length: no reader finds it empty.
            names.write("".join(f"{pod.ip:15} {pod.name} {self.service or ''}\n" for pod in self.pods if pod.host))
        self.connections.clear()
        for pod in pods:
            pod.start(self.binary, more)

    def node(self, pod, port=PORTS[0]):
        if (pod, port) not in self.connections:
            options = {"socket_timeout": 20, "retry": Retry(NoBackoff(), 0), "decode_responses": True}
            self.connections[pod, port] = redis.Redis(pod.name, port, **options, **self.login)
        return self.connections[pod, port]

    def client(self):
        return redis.RedisCluster(self.name, PORTS[0], decode_responses=True, **self.login)

    @contextmanager
    def logs_on_failure(self):
        try:
            yield
        except BaseException:
            for pod in filter(lambda pod: pod.host, self.pods):
                print(f"The log of {pod.name} at {pod.ip} ends:\n{(pod.data / 'log').read_text()[-3000:]}")
            raise

    def nodes(self):
        return [self.node(pod, port) for pod in self.pods for port in PORTS]

    def fault(self):
        """Why the cluster is not whole: all nodes ready and linked at their addresses, all replicas in step elsewhere."""
        assert all(pod.process.poll() is None for pod in self.pods), [pod.process.poll() for pod in self.pods]
        places = [(pod, port, self.node(pod, port)) for pod in self.pods for port in PORTS]
        right = {(node.execute_command("cluster", "myid"), f"{pod.ip}:{port}") for pod, port, node in places}
        for pod, port, node in places:
            text, role = node.execute_command("cluster", "nodes"), node.info("replication")
            seen = {tuple(line.split("@")[0].split()) for line in text.splitlines()}
            if seen != right or "fail" in text or "disconnected" in text or text.count("slave") != len(self.pods):
                return f"{pod.name}:{port} sees\n{text}"
            if role.get("master_link_status") == "down" or role.get("master_host") == pod.ip:
                return f"{pod.name}:{port}: {role}"
        return [f"a probe of {pod.name} fails" for pod in self.pods if not all(probe(pod) for probe in pod.probes)]

    def unbalanced(self):
        roles = lambda pod: {self.node(pod, port).info("replication")["role"] for port in PORTS}
        return [pod.name for pod in self.pods if len(roles(pod)) == 1] or self.fault()


class Writers:
    """redis-py and ioredis, which know nothing but the cluster's name."""

    def __init__(self, cluster):
        self.outputs, self.processes = [FOLDER / "redis-py", FOLDER / "ioredis"], []
        for output, program in zip(self.outputs, ([sys.executable, "writer.py"], ["node", "writer.mjs"])):
            with open(output, "w") as file:
                self.processes.append(subprocess.Popen([*program, cluster.name, SECRET], stdout=file, cwd=HERE))

    def lines(self, kind):
        """What each has printed behind the word `kind`."""
        whole = [output.read_text().split("\n")[:-1] for output in self.outputs]
        return [[line.split(" ", 1)[1] for line in lines if line.startswith(kind)] for lines in whole]

    def go_on(self, count=20):
        """Waits until each has made `count` more confirmed writes in a row."""
        marks = [len(output.read_text()) for output in self.outputs]

        def fault():
            assert all(process.poll() is None for process in self.processes), "a writer has ended"
            new = [(output.name, output.read_text()[mark:]) for output, mark in zip(self.outputs, marks)]
            return [(name, text[-400:]) for name, text in new if text.split("error ")[-1].count("\nok ") < count]

        return wait_until("the clients write", fault)

    def check(self, cluster):
        """Checks that every confirmed write is there, and returns their number."""
        keys = sum(self.lines("ok"), [])
        with cluster.client() as client:
            lost = [key for key, value in zip(keys, client.mget_nonatomic(keys)) if value != key]
        assert not lost, f"{len(lost)} confirmed writes are lost: {lost[:10]}"
        return len(keys)
