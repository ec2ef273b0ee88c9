"""Runs Apache Kafka's tools and Kalda's with the same arguments, each on its own cluster, and compares what they
print and their exit codes.

The clusters are alike, so that a command has the same effect on both. All tools of Apache Kafka run in one process.
"""
import collections
import contextlib
import json
import os
import pathlib
import re
import shlex
import subprocess
import tempfile
import types

from fixtures.broker import apache_broker, free_ports
from fixtures.cache import ROOM
from fixtures.cluster import create, running
from fixtures.processes import until

from .java_clients import java
from .tool_lines import STOPPED, comparable, tool_of

COMMANDS = ROOM / "data/commands"
DIFFERENCES = "differences.txt"
SECONDS_MAX = 60

PAGE = """# The tools, compared with Apache Kafka {version}

`conformance/run tests/test_tools.py --rewrite` runs both tools with the same arguments and compares output and exit
code. It wrote this page. The commands are in [`conformance/data/commands`](../data/commands).

| Tool | Commands | With differences |
|---|---|---|
{tools}

The differences are intended:

| Difference | Tools |
|---|---|
{reasons}
"""

CLASSES = {
    "acls": "org.apache.kafka.tools.AclCommand",
    "broker-api-versions": "org.apache.kafka.tools.BrokerApiVersionsCommand",
    "client-metrics": "org.apache.kafka.tools.ClientMetricsCommand",
    "cluster": "org.apache.kafka.tools.ClusterTool",
    "configs": "org.apache.kafka.tools.ConfigCommand",
    "console-consumer": "org.apache.kafka.tools.consumer.ConsoleConsumer",
    "console-producer": "org.apache.kafka.tools.ConsoleProducer",
    "console-share-consumer": "org.apache.kafka.tools.consumer.ConsoleShareConsumer",
    "consumer-groups": "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand",
    "consumer-perf-test": "org.apache.kafka.tools.ConsumerPerformance",
    "delegation-tokens": "org.apache.kafka.tools.DelegationTokenCommand",
    "delete-records": "org.apache.kafka.tools.DeleteRecordsCommand",
    "dump-log": "org.apache.kafka.tools.DumpLogSegments",
    "e2e-latency": "org.apache.kafka.tools.EndToEndLatency",
    "features": "org.apache.kafka.tools.FeatureCommand",
    "get-offsets": "org.apache.kafka.tools.GetOffsetShell",
    "groups": "org.apache.kafka.tools.GroupsCommand",
    "leader-election": "org.apache.kafka.tools.LeaderElectionCommand",
    "log-dirs": "org.apache.kafka.tools.LogDirsCommand",
    "metadata-quorum": "org.apache.kafka.tools.MetadataQuorumCommand",
    "producer-perf-test": "org.apache.kafka.tools.ProducerPerformance",
    "reassign-partitions": "org.apache.kafka.tools.reassign.ReassignPartitionsCommand",
    "replica-verification": "org.apache.kafka.tools.ReplicaVerificationTool",
    "share-consumer-perf-test": "org.apache.kafka.tools.ShareConsumerPerformance",
    "share-groups": "org.apache.kafka.tools.consumer.group.ShareGroupCommand",
    "storage": "kafka.tools.StorageTool",
    "streams-application-reset": "org.apache.kafka.tools.StreamsResetter",
    "streams-groups": "org.apache.kafka.tools.streams.StreamsGroupCommand",
    "topics": "org.apache.kafka.tools.TopicCommand",
    "transactions": "org.apache.kafka.tools.TransactionsCommand",
    "verifiable-consumer": "org.apache.kafka.tools.VerifiableConsumer",
    "verifiable-producer": "org.apache.kafka.tools.VerifiableProducer",
    "verifiable-share-consumer": "org.apache.kafka.tools.VerifiableShareConsumer",
}

class Side:
    """One kind of tools with its cluster and its directory."""

    def __init__(self, nodes, login, directory):
        self.nodes = nodes
        self.login = login
        self.directory = directory
        servers = ",".join(node.bootstrap for node in nodes)
        self.words = {
            "$S": ["--bootstrap-server", servers],
            "$C": ["--bootstrap-controller", ",".join(node.controller for node in nodes)],
        }
        self.names = {"$SERVERS": servers, "$LOGIN": login, "$DATA": str(nodes[0].directory / "data"), "$FILES": str(directory)}

    def arguments(self, words):
        for word in words:
            for name, value in self.names.items():
                word = word.replace(name, value)
            yield from self.words.get(word, [word])

    def comparable(self, code, output, errors):
        return comparable(code, self.without_places(output), self.without_places(errors))

    def without_places(self, text):
        text = text.replace(self.login, "login:PORT")
        for node in self.nodes:
            text = text.replace(node.bootstrap, f"node{node.id}:PORT").replace(node.controller, f"controller{node.id}:PORT")
            for address in (node.bootstrap, node.controller):
                text = re.sub(rf"\b{address.rpartition(':')[2]}\b", "PORT", text)
        return text.replace(str(self.directory), "DIRECTORY")


class Kafka(Side):
    def __init__(self, cluster, command, log):
        super().__init__(*cluster)
        self.command = command
        self.log = log
        self.process = None

    def start(self, tool, words, stdin, seconds):
        if self.process is None:
            self.process = subprocess.Popen(self.command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=self.log, text=True)
        call = {"class": CLASSES[tool], "arguments": list(self.arguments(words)), "stdin": stdin, "seconds": seconds, "is_endless": seconds != SECONDS_MAX}
        self.process.stdin.write(json.dumps(call) + "\n")
        self.process.stdin.flush()

    def result(self):
        done = json.loads(self.process.stdout.readline())
        if "code" not in done:
            done["code"], self.process = self.process.wait(), None
        return done["code"], done["stdout"], done["stderr"]

    def stop(self):
        if self.process:
            self.process.kill()
            self.process.wait()


class Kalda(Side):
    def __init__(self, cluster, binary):
        super().__init__(*cluster)
        self.binary = binary

    def run(self, tool, words, stdin, seconds):
        command = [self.binary, tool, *self.arguments(words)]
        try:
            done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=seconds)
        except subprocess.TimeoutExpired as late:
            # If both tools hang, this is a difference.
            return STOPPED if seconds < SECONDS_MAX else "never", (late.stdout or b"").decode(), (late.stderr or b"").decode()
        return done.returncode, done.stdout, done.stderr


def run_both(command, kafka, kalda):
    """What both tools print. A number at the beginning of the command is the number of seconds after which the tool is
    stopped, and `< text` at the end the standard input.
    """
    words, stdin = shlex.split(command), ""
    if "<" in words:
        words, stdin = words[:-2], unescaped(words[-1])
    seconds = int(words.pop(0)) if words[0].isdigit() else SECONDS_MAX
    # Kalda's tool runs while Kafka's does.
    kafka.start(words[0], words[1:], stdin, seconds)
    ours = kalda.comparable(*kalda.run(words[0], words[1:], stdin, seconds))
    return kafka.comparable(*kafka.result()), ours


def unescaped(word):
    return word.encode().decode("unicode_escape")


def commands(path):
    """The nodes and settings of the clusters for a file, and its commands."""
    lines = [line for line in path.read_text().splitlines() if line and not line.startswith("#")]
    if lines[0].startswith("cluster nodes="):
        count, *settings = shlex.split(lines.pop(0).removeprefix("cluster nodes="))
        return int(count), settings, lines
    return 1, [], lines


def write(side, name, text):
    """`file NAME TEXT` writes a file."""
    [text] = side.arguments([unescaped(text)])
    (side.directory / name).write_text(text)


def wait(side: Side, binary: str, text: str, words: list[str]) -> None:
    """`wait TEXT TOOL …` repeats Kalda's tool until it prints the text. The two clusters finish a job at different times."""
    command = [binary, *side.arguments(words)]
    until(text, lambda: text in subprocess.run(command, capture_output=True, text=True, timeout=SECONDS_MAX).stdout)


@contextlib.contextmanager
def member(side, binary, words):
    """`member TOOL …` runs Kalda's tool until the end of the file. The next command comes after its first line."""
    process = subprocess.Popen([binary, *side.arguments(words)], stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
    try:
        process.stdout.readline()
        yield
    finally:
        process.kill()
        process.communicate()


@contextlib.contextmanager
def apache_node(jars, version, home):
    """A node of Apache Kafka, with what the commands need to know about it."""
    with apache_broker(jars, version, home) as broker:
        controller = re.search(r"voters=1@(\S+)", (home / "server.properties").read_text())[1]
        (home / "data").symlink_to(broker.log_dir)
        yield [types.SimpleNamespace(id=1, bootstrap=broker.bootstrap, controller=controller, directory=home)]


@contextlib.contextmanager
def sides(options, cache, directory, count, settings):
    binary, version = os.path.abspath(options.kalda), options.apache_version
    jars = cache.kafka_jars(version)
    classes = cache.compiled("tools", version, jars)
    program, *rest = java(jars, classes)
    command = [program, "--add-opens=java.base/java.lang=ALL-UNNAMED", *rest, "Tools"]
    with contextlib.ExitStack() as stack:
        both = []
        for name in ("a", "b"):
            home = pathlib.Path(directory) / name
            home.mkdir()
            login = f"127.0.0.1:{free_ports(1)[0]}"
            own = [setting.replace("$LOGIN", login) for setting in settings]
            cluster = apache_node(jars, version, home) if options.apache else running(create(binary, home, count, own))
            both.append((stack.enter_context(cluster), login, home))
            # The metadata logs of two clusters can differ in size, so both tools read that of the first.
            first_nodes, *_ = both[0]
            (home / "shared").symlink_to(first_nodes[0].directory / "data")
        log = stack.enter_context(open(pathlib.Path(directory) / "kafka.log", "w"))
        kafka = Kafka(both[0], command, log)
        stack.callback(kafka.stop)
        yield kafka, Kalda(both[1], binary)


def run_file(path, options, cache, differences):
    """Runs the commands of a file. Returns how many commands of each tool have each result."""
    count, settings, lines = commands(path)
    results = collections.Counter()
    if options.apache and (count > 1 or settings):
        print(f"left out  {path.stem}  (it needs a cluster with other settings)")
        return results
    with tempfile.TemporaryDirectory(prefix="kalda-tools-") as directory, contextlib.ExitStack() as stack:
        both = stack.enter_context(sides(options, cache, directory, count, settings))
        for command in lines:
            first, *words = shlex.split(command)
            if first == "file":
                for side in both:
                    write(side, *words)
            elif first == "wait":
                for side in both:
                    wait(side, options.kalda, words[0], words[1:])
            elif first == "member":
                for side in both:
                    stack.enter_context(member(side, options.kalda, words))
            else:
                theirs, ours = run_both(command, *both)
                different = differences.between(command, theirs, ours)
                unexpected = [row for row in different if not differences.explain(command, row)]
                result = "FAIL" if unexpected else "known" if different else "ok"
                results[tool_of(command), result] += 1
                shown = theirs if options.verbose > 1 and not unexpected else unexpected
                print(f"{result}  {command}", *shown, sep="\n    ", flush=True)
    return results


def write_page(options, results, differences):
    tools = [
        f"| `{tool}` | {results[tool, 'ok'] + results[tool, 'known']} | {results[tool, 'known']} |"
        for tool in sorted({tool for tool, _ in results} & set(CLASSES))
    ]
    reasons = [f"| {reason} | {', '.join(f'`{tool}`' for tool in sorted(tools))} |" for reason, tools in differences.reasons().items()]
    (ROOM / "results/tools.md").write_text(PAGE.format(version=options.apache_version, tools="\n".join(tools), reasons="\n".join(reasons)))
