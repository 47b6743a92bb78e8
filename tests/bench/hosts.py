"""Hosts as network namespaces behind a router, and partitions between them. All of it ends with the program.

The program itself runs on the router and reaches every host at all times. Needs iproute2, and root or user namespaces.
"""
import contextlib, itertools, os, shlex, subprocess, sys

from servers import wait_until

PORT = int(os.environ.get("BASE_PORT", "7000"))
_priorities = itertools.cycle(range(1, 1000))


def run(line):
    subprocess.run(shlex.split(line), check=True)


def namespace(pid):
    return os.readlink(f"/proc/{pid}/ns/net")


def spawn(line, **options):
    """A process that does not outlive this one."""
    return subprocess.Popen(shlex.split(f"setpriv --pdeathsig KILL {line}"), **options)


def become_router():
    """Starts this program again in a network namespace of its own."""
    if os.environ.setdefault("PARTITION_STARTED_IN", namespace("self")) == namespace("self"):
        os.environ["PATH"] += ":/usr/sbin:/sbin"
        os.execvp("unshare", ["unshare", "--net", *(["--map-root-user"] if os.getuid() else []), sys.executable, *sys.argv])
    with open("/proc/sys/net/ipv4/ip_forward", "w") as forwarding:  # Of the router's namespace alone.
        forwarding.write("1")


class Host:
    def __init__(self, number):
        self.ip, self.processes, holder = f"10.0.{number}.2", [], spawn("unshare --net sleep infinity")
        wait_until("the host has its namespace", lambda: namespace(holder.pid) != namespace("self"))
        self.inside = f"nsenter --net --target {holder.pid}"
        run(f"ip link add host{number} up type veth peer name eth0 netns {holder.pid}")
        run(f"ip address add 10.0.{number}.1/24 dev host{number}")
        for words in ["link set lo up", "link set eth0 up", f"address add {self.ip}/24 dev eth0", f"route add default via 10.0.{number}.1"]:
            run(f"{self.inside} ip {words}")

    def start(self, templates, top, directives):
        """Starts a process for each template, on the ports from PORT on, with their folders in `top`."""
        for port, template in enumerate(templates, PORT):
            folder = os.path.join(top, f"{self.ip}-{port}")
            os.makedirs(folder, exist_ok=True)
            line = f"{self.inside} {template.format(port=port, dir=folder)} --protected-mode no --repl-diskless-sync-delay 0 {directives}"
            with open(os.path.join(folder, "log"), "ab") as log:
                self.processes.append(spawn(line, stdout=log, stderr=log))

    def signal(self, number):
        for process in self.processes:
            process.send_signal(number)

    def kill(self):
        for process in self.processes:
            process.kill()
        while self.processes:
            self.processes.pop().wait()


@contextlib.contextmanager
def cut_off(cut, victim, *others):
    """Drops packets: `whole`; `one-way`, those of the victim; `middle`, to and from the first other host; `bus`."""
    ways = [(victim, other) for other in others[:1 if cut == "middle" else 2]]
    ways += [] if cut == "one-way" else [way[::-1] for way in ways]
    ports = [f"ipproto 6 {end} {PORT + 10000}-{PORT + 10999}" for end in ("sport", "dport")] if cut == "bus" else [""]
    priority = next(_priorities)  # Or `ip` might delete a similar rule of a cut that overlaps this one.
    rules = [f"priority {priority} from {source.ip} to {target.ip} {port} blackhole" for source, target in ways for port in ports]

    def change(verb):
        subprocess.run(["ip", "-batch", "-"], input="".join(f"rule {verb} {rule}\n" for rule in rules), text=True, check=True)
    change("add")
    try:
        yield
    finally:
        change("del")
