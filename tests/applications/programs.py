"""Builds and runs the applications, and reads what they report.

The environment of a program has MODE (`cluster` or `plain`), SEEDS, READER (where a plain client finds a replica), APP_USER,
APP_PASSWORD, TAGS (the hash tags of its keys), INTERVAL (ms between two steps of a feature), and TUNED for the settings of clients.md.
It prints `ready` when all its features have begun. Other lines are `MILLISECONDS LIBRARY:FEATURE EVENT TEXT`:

  begins, ok    The feature exists, or has completed a step.
  error, wrong  The application got an error or waited in vain, or it got a result that no fault excuses.
  wrote         TEXT is `KEY... ELEMENT`: from now on, one of these lists, streams or hashes must have the element.
"""
import collections, os, pathlib, shutil, subprocess, threading, time

from hosts import spawn
from servers import wait_until

HERE = pathlib.Path(__file__).resolve().parent
BUILT = HERE.parents[1] / "target/applications"
JAVA, GO, PHP = ["lettuce", "jedis", "redisson", "spring"], ["go-redis", "rueidis", "asynq"], ["phpredis", "predis"]
JVM = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC"
Event = collections.namedtuple("Event", "time feature kind text")


def make(product, sources, *command, **options):
    """Runs the command unless its product is newer than the sources."""
    if product.exists() and all(source.stat().st_mtime < product.stat().st_mtime for source in sources):
        return
    if not shutil.which(command[0]):
        raise SystemExit(f"{command[0]} is not installed")
    if subprocess.run(command, **options).returncode:
        raise SystemExit(f"{product} could not be built")
    product.touch()


def build(libraries):
    BUILT.mkdir(parents=True, exist_ok=True)
    if set(libraries) - {*GO, *PHP}:
        pom, jars, sources = HERE / "java/pom.xml", BUILT / "classpath", list(HERE.glob("java/*.java"))
        make(jars, [pom], "mvn", "-q", "-B", "-f", pom, "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:build-classpath",
             f"-Dmdep.outputFile={jars}", env=os.environ | {"MAVEN_OPTS": JVM})
        make(BUILT / "compiled", [jars, *sources], "javac", *(f"-J{word}" for word in JVM.split()), "--release", "25", "-proc:none",
             "-cp", jars.read_text(), "-d", BUILT, *sources)
    if set(libraries) & {*GO}:
        make(BUILT / "go", list(HERE.glob("go/*")), "go", "build", "-o", BUILT / "go", cwd=HERE / "go", env=os.environ | {"CGO_ENABLED": "0"})
    if set(libraries) & {*PHP}:
        subprocess.run([HERE.parent / "install", "php"], check=True)


class Programs:
    """The applications on these libraries, at work on a deployment."""

    def __init__(self, libraries, deployment, tuned=False, interval=0.2):
        self.events, self.ready, self.top, certificates = [], [], deployment.top, deployment.certificates
        environment = os.environ | deployment.environment() | {"INTERVAL": str(int(interval * 1000))} | ({"TUNED": "yes"} if tuned else {})
        lines = [f"php -d display_errors=stderr {HERE}/main.php {name}" for name in libraries if name in PHP]
        if names := [name for name in libraries if name in GO]:
            lines.append(f"{BUILT}/go {' '.join(names)}")
        if names := [name for name in libraries if name not in GO + PHP]:
            lines.append(f"java {JVM} -Xms256m -Djavax.net.ssl.trustStore={certificates}/ca.p12 -Djavax.net.ssl.trustStorePassword=public "
                         "-Dorg.slf4j.simpleLogger.showDateTime=true -Dorg.slf4j.simpleLogger.dateTimeFormat=HH:mm:ss.SSS "
                         f"-cp {BUILT}:{(BUILT / 'classpath').read_text()} Main {' '.join(names)}")
        self.processes = []
        for line in reversed(lines):
            with open(self.top / "applications.log", "a") as log:
                self.processes.append(spawn(line, env=environment, stdout=subprocess.PIPE, stderr=log, text=True, errors="replace"))
            threading.Thread(target=self.read, args=self.processes[-1:], daemon=True).start()
            wait_until("the application has started", lambda: self.check_alive() or self.ready == self.processes, 600)
        self.features = {event.feature for event in self.events if event.kind == "begins"}

    def read(self, process):
        with open(self.top / "errors.log", "a", buffering=1) as log:
            for line in process.stdout:
                if line == "ready\n":
                    self.ready.append(process)
                    continue
                moment, feature, kind, text = line[:-1].split(" ", 3)
                self.events.append(Event(int(moment) / 1000, feature, kind, text))
                if kind in ("error", "wrong"):
                    print(time.strftime(f"%T.{moment[-3:]}", time.localtime(int(moment) / 1000)), feature, kind, text, file=log)

    def check_alive(self):
        if any(process.poll() is not None for process in self.processes):
            raise SystemExit(f"an application has ended: see {self.top}/applications.log")

    def settle(self, steps, patience):
        """Waits until each feature has made so many steps in a row. Returns those that still fail after `patience` seconds."""
        seen, end, streaks = len(self.events), time.monotonic() + patience, collections.Counter()
        waiting = set(self.features)
        # On a busy machine, a feature may work but need longer for its steps.
        while waiting and time.monotonic() < end + 2 * patience * any(streaks[feature] for feature in waiting):
            time.sleep(0.1)
            self.check_alive()
            for event in self.events[seen:]:
                seen += 1
                streaks[event.feature] = 0 if event.kind in ("error", "wrong") else streaks[event.feature] + (event.kind == "ok")
            waiting = {feature for feature in waiting if streaks[feature] < steps}
        return waiting

    def stop(self):
        for process in self.processes:
            process.kill()
            process.wait()
