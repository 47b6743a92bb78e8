"""Downloads, builds and runs a suite in Go or in Java. A result maps the name of each test to its error, or to ""."""

import json
import os
import re
import shutil
import subprocess
from dataclasses import dataclass, field
from pathlib import Path
from collections.abc import Callable

HERE = Path(__file__).resolve().parent
# The runs are too short to gain from the optimizing compiler.
JVM = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]
MAVEN_PLUGIN = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0"
# Only tests that are left out use these.
UNNEEDED = "micrometer-tracing-integration-test|jmockit|fory-core|jackson-dataformat-(ion|avro)"


@dataclass
class Go:
    module: str
    servers: Callable
    # The package and the arguments of each part, by its name.
    parts: dict[str, tuple[str, ...]]
    environment: dict[str, str] = field(default_factory=dict)

    def build(self, tree: Path) -> None:
        for package, *_ in self.parts.values():
            if not (tree / package / "suite").exists():
                module = json.loads(subprocess.check_output(["go", "mod", "download", "-json", self.module], cwd=tree.parent))
                # Optimizing the tests takes longer than running them.
                command = ["go", "test", "-vet=off", "-gcflags=-N -l", "-ldflags=-s", "-c", "-o", tree / package / "suite"]
                subprocess.check_call(command, cwd=Path(module["Dir"], package), env=os.environ | {"CGO_ENABLED": "0"})

    def run(self, tree: Path, part: str, only: str, log: Path) -> dict[str, str]:
        package, *arguments = self.parts[part]
        report, uses_ginkgo = log.with_name("ginkgo.json"), any("-ginkgo." in word for word in arguments)
        if uses_ginkgo:
            arguments += [f"-ginkgo.json-report={report}", f"-ginkgo.focus={only}", "-ginkgo.seed=1", "-ginkgo.no-color"]
        else:
            names = subprocess.check_output(["./suite", f"-test.list={arguments.pop(0)}"], cwd=tree / package, text=True)
            arguments += [f"-test.run=^({'|'.join(name for name in names.split() if re.search(only, name))})$"]
        with open(log, "w") as output:
            command = ["./suite", "-test.v", "-test.timeout=30m", *arguments]
            subprocess.run(command, cwd=tree / package, env=os.environ | self.environment, stdout=output, stderr=output)
        text = log.read_text(errors="replace")
        if report.exists():
            specs = [spec for spec in json.loads(report.read_text())[0]["SpecReports"] if spec["State"] not in ("skipped", "pending")]
            name = lambda spec: " ".join([*(spec["ContainerHierarchyTexts"] or []), spec["LeafNodeText"] or spec["LeafNodeType"]])
            return {name(spec): " ".join(spec.get("Failure", {}).get("Message", "").split()) for spec in specs}
        ends = {name: end for end, name in re.findall(r"--- (PASS|FAIL|SKIP): (\S+)", text)}
        names = [name for name in re.findall(r"=== RUN +(\S+)", text) if ends.get(name) != "SKIP"]
        ended = {} if re.search(r"^(PASS|FAIL)$", text, re.M) else {"(the run)": "it ended early"}
        return {name: "" if ends.get(name) == "PASS" else "see the log" for name in names} | ended


def jdk(tool: str) -> str:
    return f"{os.environ['JAVA_HOME']}/bin/{tool}" if "JAVA_HOME" in os.environ else tool


@dataclass
class Java:
    """The tests come from the repository, and the library itself from its released jar."""

    repository: str
    tag: str
    artifact: str
    servers: Callable
    # A pattern for the classes of each part, by its name.
    parts: dict[str, str]
    # A pattern for the classes and methods that do not run.
    left_out: str
    module: str = "."
    # Changes the sources of the tests, given their folder.
    adapt: Callable = lambda sources: None

    def classes(self, tree: Path, part: str) -> list[str]:
        sources = tree / self.module / "src/test/java"
        names = (".".join(file.relative_to(sources).with_suffix("").parts) for file in sources.rglob("*.java"))
        return sorted(name for name in names if re.search(f"({self.parts[part]})$", name) and not re.search(self.left_out, name))

    def classpath(self, tree: Path) -> str:
        return "classes:src/test/resources:jars/*:" + (tree / self.module / "classpath.txt").read_text()

    def build(self, tree: Path) -> None:
        folder = tree / self.module

        def maven(goal: str, *arguments: str) -> None:
            environment = {"MAVEN_OPTS": " ".join(JVM)} | os.environ
            subprocess.check_call(["mvn", "-B", "-q", f"{MAVEN_PLUGIN}:{goal}", *arguments], cwd=folder, env=environment)

        if not tree.exists():
            subprocess.check_call(["git", "clone", "--depth=1", "--branch", self.tag, f"https://github.com/{self.repository}", tree])
        if not (folder / "classpath.txt").exists():
            unneeded = rf"<dependency>\s*<groupId>[^<]*</groupId>\s*<artifactId>({UNNEEDED})<.*?</dependency>"
            (folder / "pom.xml").write_text(re.sub(unneeded, "", (folder / "pom.xml").read_text(), flags=re.S))
            maven("build-classpath", "-Dmdep.outputFile=classpath.txt")
        junit = re.search(r"junit-platform-engine/([^/]+)/", self.classpath(tree))[1]
        for artifact in self.artifact, f"org.junit.platform:junit-platform-launcher:{junit}":
            if not (folder / "jars/{1}-{2}.jar".format(*artifact.split(":"))).exists():
                maven("copy", f"-Dartifact={artifact}", "-DoutputDirectory=jars")
        if (folder / "classes").exists():
            return
        self.adapt(folder / "src/test/java")
        files = [f"src/test/java/{name.replace('.', '/')}.java" for part in self.parts for name in self.classes(tree, part)]
        # No test names the extensions that JUnit finds by itself.
        for services in folder.glob("src/test/resources/META-INF/services/*"):
            named = (f"src/test/java/{name.replace('.', '/')}.java" for name in services.read_text().split())
            files += [file for file in named if (folder / file).exists()]
        files += [HERE / "Runner.java"] + [HERE / "DockerClientFactory.java"] * ("testcontainers" in self.classpath(tree))
        shutil.rmtree(folder / "unfinished", ignore_errors=True)
        options = ["-nowarn", "-proc:none", "-parameters", "-encoding", "UTF-8", "-sourcepath", "src/test/java", "-d", "unfinished"]
        subprocess.check_call([jdk("javac"), *(f"-J{word}" for word in JVM), *options, "-cp", self.classpath(tree), *files], cwd=folder)
        (folder / "unfinished").rename(folder / "classes")

    def run(self, tree: Path, part: str, only: str, log: Path) -> dict[str, str]:
        report, services = log.with_name("junit.tsv"), log.parent / "META-INF/services"
        services.mkdir(parents=True)
        (services / "org.junit.jupiter.api.extension.Extension").write_text("Runner")
        command = [jdk("java"), *JVM, "-ea", "-cp", f"{log.parent}:{self.classpath(tree)}", "Runner", report, only, self.left_out]
        with open(log, "w") as output:
            status = subprocess.call(command + self.classes(tree, part), cwd=tree / self.module, stdout=output, stderr=output)
        lines = report.read_text(errors="replace").split("\n")[:-1] if report.exists() else []
        return dict(line.split("\t") for line in lines) | ({"(the run)": "it ended early"} if status else {})
