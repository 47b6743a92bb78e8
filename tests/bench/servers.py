"""What the measuring programs of this folder share: servers as processes, the load generator, options and tables.

Commands of servers are templates: {port}, {other_port}, {last_port} and {dir} are filled in. Ports begin at BASE_PORT (7600) of the
environment; our binaries are those in RELEASE, or else in target/release.
"""
import argparse, atexit, collections, contextlib, ctypes, inspect, json, os, pathlib, re, shlex, shutil, signal, socket, subprocess, sys, tempfile, time
from statistics import median

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.append(os.path.join(HERE, "../kit"))
from resp import Client

RELEASE = os.environ.get("RELEASE") or os.path.join(HERE, "../../target/release")
BENCH = os.path.join(RELEASE, "ringmaster-bench")
LIBC = ctypes.CDLL(None)
FIRST_PORT = _next_port = int(os.environ.get("BASE_PORT", "7600"))


def ours(binary=None, cores=1):
    """The command of our server: the release build, unless another binary is named."""
    binary = binary or os.path.join(RELEASE, "ringmaster")
    return f"{binary} --port {{port}} --dir {{dir}} --cores {cores} --save ''"


def peer(kind, options=""):
    """The command of a real server: 'valkey' or 'redis'."""
    variable = f"{kind.upper()}_SERVER"
    binary = os.environ.get(variable) or shutil.which(f"{kind}-server")
    if not binary:
        raise SystemExit(f"no {kind}-server: name it by {variable}")
    return f"{binary} --port {{port}} --dir {{dir}} --save '' --cluster-enabled yes {options}"


def template(kind):
    return ours() if kind == "ours" else peer(kind)


class Server:
    """A server as a process. `cpu` pins it to one; `room` is how many ports it takes."""

    def __init__(self, template, cpu=None, folder=None, room=10):
        global _next_port
        self.port, _next_port = _next_port, _next_port + room
        self.other_port, self.last_port = self.port + room // 2, self.port + room - 1
        for port in range(self.port, _next_port):
            try:
                socket.create_server(("127.0.0.1", port)).close()
            except OSError as error:  # The load would go to whatever listens there.
                raise SystemExit(f"cannot use port {port}: {os.strerror(error.errno)}. Set BASE_PORT to the first of other ports")
        self.template, self.cpu = template, cpu
        self.client_port = self.other_port if "--ingress-port {other_port}" in template else self.port
        self.folder = folder or tempfile.mkdtemp(prefix="bench-")
        self.start()

    def start(self):
        values = {"{port}": str(self.port), "{other_port}": str(self.other_port), "{last_port}": str(self.last_port), "{dir}": self.folder}
        words = shlex.split(self.template)
        for name, value in values.items():
            words = [word.replace(name, value) for word in words]
        pin = ["taskset", "-c", str(self.cpu)] if self.cpu is not None else []
        atexit.register(self.stop)
        self.log = open(os.path.join(self.folder, "log"), "ab")
        self.process = subprocess.Popen(pin + words, cwd=self.folder, stdout=self.log, stderr=subprocess.STDOUT)
        for _ in range(600):
            try:
                self.client = Client(self.port)
                self.client.call("PING")
                return
            except RuntimeError:
                return  # it answers, if only that it is loading
            except (OSError, EOFError):
                time.sleep(0.05)
        raise SystemExit(f"no answer from {words}; its log is {self.log.name}")

    @property
    def pid(self):
        return self.process.pid

    def cpu_seconds(self):
        clock = ctypes.c_int()
        if error := LIBC.clock_getcpuclockid(self.pid, ctypes.byref(clock)):
            raise OSError(error, os.strerror(error))
        return time.clock_gettime(clock.value)

    def threads(self):
        """The CPU nanoseconds and the context switches of each thread."""
        times, switches = collections.Counter(), collections.Counter()
        for task in pathlib.Path(f"/proc/{self.pid}/task").iterdir():
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                status = (task / "status").read_text()
                thread = status.split()[1], task.name
                times[thread] = int((task / "schedstat").read_text().split()[0])
                switches[thread] = sum(map(int, re.findall(r"ctxt_switches:\s+(\d+)", status)))
        return times, switches

    def resident(self, what="VmRSS", file="status"):
        """Bytes of this process and of the children it forked."""
        children = open(f"/proc/{self.pid}/task/{self.pid}/children").read().split()
        return sum(status(pid, what, file) for pid in [self.pid, *children])

    def stop(self, keep=False):
        if self.process.poll() is None:
            self.process.send_signal(signal.SIGKILL)
            self.process.wait()
        if not keep:
            shutil.rmtree(self.folder, ignore_errors=True)


def status(pid, what, file):
    try:
        lines = open(f"/proc/{pid}/{file}").readlines()
    except OSError:
        return 0
    return next((int(line.split()[1]) * 1024 for line in lines if line.startswith(what + ":")), 0)


class Generator:
    """A run of ringmaster-bench, which begins at once and does not outlive this program."""

    def __init__(self, port, options, cpu=None):
        pin = ["taskset", "-c", str(cpu)] if cpu is not None else []
        words = [*pin, BENCH, *shlex.split(f"-q --json - --end-with-stdin -p {port} {options}")]
        self.report, self.text = tempfile.TemporaryFile("w+"), tempfile.TemporaryFile("w+")
        self.process = subprocess.Popen(words, stdin=subprocess.PIPE, stdout=self.report, stderr=self.text)

    def is_running(self):
        return self.process.poll() is None

    def stop(self):
        self.process.send_signal(signal.SIGINT)
        return self

    def result(self, may_fail=False):
        """Waits for the end, and returns the run of the JSON report."""
        self.process.wait()
        self.report.seek(0)
        report = json.loads(self.report.read() or "null")
        if not report or report.get("problems") and not may_fail:
            self.text.seek(0)
            raise SystemExit(self.text.read())
        return report["runs"][0]

    def figures(self, name):
        run = self.result()
        yield from ((f"{name}: {figure}, ms", run["latency"][figure]) for figure in ("p50", "p99", "p999", "max"))
        yield f"{name}: errors", run["counts"]["errors"]


def wait_until(what, condition, seconds=120):
    end = time.monotonic() + seconds
    while not condition():
        if time.monotonic() > end:
            raise SystemExit(f"waited in vain: {what}")
        time.sleep(0.02)


def standalone(kind, options="", cores=1, binary=None, cpu=None):
    """A server for a plain client: 'ours' by its ingress, or 'valkey', 'redis' or 'redis8' without cluster mode."""
    if kind != "ours":
        return Server(peer(kind, f"--cluster-enabled no {options}"), cpu)
    server = Server(f"{ours(binary, cores)} --bootstrap yes --ingress-port {{other_port}} {options}", cpu, room=2 * cores + 2)
    wait_until("the cluster is up", lambda: b"cluster_state:ok" in server.client.call("CLUSTER", "INFO"))
    for core in map(Client, range(server.port, server.port + cores)):
        wait_until("the cores have loaded their files", lambda: core.info("persistence")["loading"] == "0")
    server.client = Client(server.other_port)
    return server


def production(kind, options="", cores=1, cpus=(None, None), binary=None):
    """A `standalone` master and its replica, both with an AOF. `cpus` are theirs."""
    options = f"--bind 127.0.0.1 --appendonly yes --auto-aof-rewrite-percentage 0 --repl-diskless-sync-delay 0 {options}"
    master, replica = (standalone(kind, options, cores, binary, cpu) for cpu in cpus)
    replica.client.call("REPLICAOF", "127.0.0.1", master.client_port)
    wait_until("the replica is in sync", lambda: replica.client.info("replication").get("master_link_status") == "up")
    return master, replica


def form_cluster(ports, owners=None):
    """Makes a cluster of masters. All, or the first `owners`, share the slots. Returns a client of each."""
    clients, owners = list(map(Client, ports)), owners or len(ports)
    for index, client in enumerate(clients):
        wait_until("the node has loaded its files", lambda: client.info("persistence")["loading"] == "0")
        if index < owners:
            client.call("CLUSTER", "ADDSLOTSRANGE", 16384 * index // owners, 16384 * (index + 1) // owners - 1)
        client.call("CLUSTER", "SET-CONFIG-EPOCH", index + 1, raises=False)  # A core that knows its siblings may refuse.
        if index:
            client.call("CLUSTER", "MEET", "127.0.0.1", ports[0])
    whole = {("cluster_state", "ok"), ("cluster_known_nodes", str(len(ports)))}
    for client in clients:
        wait_until("the cluster is up", lambda: whole <= client.fields("CLUSTER", "INFO").items(), 600)
        wait_until("all have met", lambda: b"handshake" not in client.call("CLUSTER", "NODES"))
    return clients


def cluster(template, count, cpu=None):
    """A cluster of `count` processes with one master each."""
    servers = [Server(template, cpu) for _ in range(count)]
    form_cluster([server.port for server in servers])
    return servers


def fill(client, count, size, batch=1000, key="key:%010d"):
    """Sets `count` keys to values of `size` bytes that do not compress."""
    for first in range(0, count, batch):
        numbers = range(first, min(first + batch, count))
        client.pipeline([Client.encode(["SET", key % number, os.urandom(size)]) for number in numbers], batch)


def timed(work, *arguments):
    begun = time.perf_counter()
    work(*arguments)
    return time.perf_counter() - begun


def compare(rounds, columns):
    """Prints a table of medians. The columns take turns; each is a function that yields (name of a row, figure)."""
    rows = collections.defaultdict(lambda: collections.defaultdict(list))
    for _ in range(rounds):
        for column, measure in columns.items():
            for row, figure in measure():
                rows[row][column].append(figure)
    print(f"{'':36}" + "".join(f"{column:>18}" for column in columns))
    for row, figures in rows.items():
        print(f"{row:36}" + "".join(f"{median(figures[column]):18.3f}" for column in columns))


def run_one_of(description, *functions):
    """Runs the function that the command line names. Its parameters are the options; a tuple takes several values."""
    parser = argparse.ArgumentParser(description=description)
    commands = parser.add_subparsers(required=True, metavar="MEASUREMENT")
    for function in functions:
        command = commands.add_parser(function.__name__.replace("_", "-"), help=function.__doc__, description=function.__doc__)
        command.set_defaults(function=function)
        for name, parameter in inspect.signature(function).parameters.items():
            default = parameter.default
            kind = {"nargs": "+", "type": type(default[0])} if isinstance(default, tuple) else {"type": type(default)}
            command.add_argument("--" + name.replace("_", "-"), default=default, help=f"default: {default}", **kind)
    options = vars(parser.parse_args())
    options.pop("function")(**options)
