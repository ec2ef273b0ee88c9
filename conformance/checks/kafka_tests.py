"""Runs the integration tests of Apache Kafka's committers, from the published test jars, with clusters of Kalda.

Classes of conformance/clients/java/kafka_tests take the place of those that start Kafka's nodes.
"""
import collections
import pathlib
import re
import subprocess
import tempfile
import xml.etree.ElementTree

from fixtures.broker import WORKER, WORKERS
from fixtures.cache import ROOM
from fixtures.jvm import QUICK_START


CLASSES = ROOM / "data/kafka_tests.txt"
CLASS_SECONDS_MAX = 1800
ONLY_IN_JAVA = "only in Java: "
# A reason that begins like this keeps the test from running at all.
NOT_RUN = "Not run: "

MODULES = [
    "kafka_2.13", "kafka-clients", "kafka-group-coordinator", "kafka-metadata", "kafka-raft", "kafka-server",
    "kafka-server-common", "kafka-storage", "kafka-tools", "kafka-transaction-coordinator",
]
FIXTURES = [
    "kafka-clients", "kafka-group-coordinator", "kafka-metadata", "kafka-server", "kafka-server-common", "kafka-storage",
]
OTHERS = ["connect-runtime", "kafka-streams", "kafka-test-common-internal-api", "kafka-test-common-runtime"]
LIBRARIES = [
    "org.bouncycastle:bcpkix-jdk18on:1.87",
    "org.bitbucket.b_c:jose4j:0.9.7",
    "org.hamcrest:hamcrest:3.0",
    "org.junit.platform:junit-platform-console-standalone:6.1.3",
    "org.mockito:mockito-core:5.25.0",
]


def read_classes():
    """The known differences of each class: a pattern of test names, and the reason."""
    classes = {}
    for line in CLASSES.read_text().splitlines():
        if line.startswith(" "):
            pattern, reason = line.split(maxsplit=1)
            classes[name].append((re.compile(pattern), reason))
        elif line and not line.startswith("#"):
            name = line
            classes[name] = []
    return classes


def class_path(cache, version):
    """Kafka's jars behind the classes that replace some of theirs."""
    wanted = {"": MODULES + OTHERS, ":test": MODULES, ":test-fixtures": FIXTURES}
    kafka = [f"org.apache.kafka:{module}:{version}{kind}" for kind, modules in wanted.items() for module in modules]
    jars = cache.jars(f"kafka-tests-{version}", kafka + LIBRARIES)
    compiled = cache.compiled("kafka_tests", version, jars)
    # The console contains all of JUnit. Other releases of its parts must not mix with it.
    used = [jar for jar in sorted((jars / "jars").glob("*.jar")) if "standalone" in jar.name or not jar.name.startswith("junit-")]
    return ":".join(map(str, [compiled, *used])), jars


def run_class(name, known, binary, path, logging):
    """The test cases of a class: the name, and None or why it failed."""
    with tempfile.TemporaryDirectory(prefix="kalda-kafka-tests-") as directory:
        command = [
            "java", "-Xmx1g", *QUICK_START, "-XX:+EnableDynamicAgentLoading", "-Dhttp.keepAlive=false",
            "-Djunit.jupiter.extensions.autodetection.enabled=true", f"-Djava.io.tmpdir={directory}",
            f"-Dworker={WORKER % WORKERS}", f"-Dworkers={WORKERS}",
            f"-Dkalda={binary}", f"-Dlog4j2.configurationFile={logging}", "-cp", path,
            "org.junit.platform.console.ConsoleLauncher", "execute", "--disable-banner", "--details=none",
            f"--reports-dir={directory}", f"--select-class={name}",
            *(f"--exclude-methodname=.*#{pattern.pattern}.*" for pattern, reason in known if reason.startswith(NOT_RUN)),
        ]
        try:
            subprocess.run(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL, cwd=directory, timeout=CLASS_SECONDS_MAX)
            report = xml.etree.ElementTree.parse(pathlib.Path(directory) / "TEST-junit-jupiter.xml")
        except (subprocess.TimeoutExpired, OSError) as problem:
            return [("class", str(problem))]
    cases = []
    for case in report.iter("testcase"):
        if case.find("skipped") is None:
            problem = next((found for found in (case.find("failure"), case.find("error")) if found is not None), None)
            cases.append((case.get("name"), None if problem is None else problem.text or problem.get("message")))
    return cases or [("class", "no test ran")]


def judge(name, known, cases):
    """Prints the result of a class. Returns how many test cases have each result."""
    results = collections.Counter()
    lines = []
    explained = set()
    for case, problem in cases:
        reason = next((reason for pattern, reason in known if pattern.match(case)), None)
        if problem is None:
            result = "ok"
        elif ONLY_IN_JAVA in problem:
            result = "java"
        elif reason:
            result = "known"
            explained.add(reason)
        else:
            result = "FAIL"
            lines.append(f"FAIL  {name}  {case}\n    {problem.strip()[:2000]}")
        results[result] += 1
    for reason in sorted({reason for _, reason in known if not reason.startswith(NOT_RUN)} - explained):
        results["FAIL"] += 1
        lines.append(f"FAIL  {name}  no longer a difference: {reason}")
    print(f"ok  {name}  {results['ok']} of {len(cases)}", *lines, sep="\n", flush=True)
    return results
