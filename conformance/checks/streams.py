"""A word count with Kafka Streams and exactly_once_v2, whose processes are killed, added and removed."""
import pathlib
import re
import tempfile

from fixtures.broker import apache_broker, kalda_broker, started
from fixtures.cache import ROOM
from fixtures.check import Check, Full, Rig, expect, expect_contains

from .java_clients import java
from .kafka_tools import Tools

STOP_SECONDS_MAX = 30


def checks(version, newest):
    yield Check(f"kafka-streams {version}", "word count, exactly_once_v2, killed and started again", killed(version))
    yield Check(f"kafka-streams {newest}", "group.protocol=streams: exactly once, killed, scaled out and in", Full(scaled(newest)))
    yield Check(f"kafka-streams {newest}", "group.protocol=streams: from Apache Kafka to Kalda and back", Full(adopted(newest)), needs_binary=True)
    yield Check(f"kafka-streams {newest}", "under the manual's rules for topics", Full(lambda rig: under_rules(rig, newest)), needs_binary=True)


class WordCount:
    """The application, with a topic of its own."""

    def __init__(self, rig, version, environment, prefix=""):
        self.rig = rig
        self.jars = rig.cache.jars(f"kafka-streams-{version}", [f"org.apache.kafka:kafka-streams:{version}"])
        self.classes = rig.cache.compiled("streams", version, self.jars)
        self.topic = prefix + rig.topic("streams")
        self.directory = pathlib.Path(tempfile.mkdtemp(dir=rig.directory))
        self.environment = environment
        self.call("create")

    def command(self, *arguments):
        return [str(part) for part in [*java(self.jars, self.classes), "WordCount", self.rig.bootstrap, self.topic, *arguments]]

    def call(self, *arguments):
        self.rig.call(self.command(*arguments), env=self.environment)

    def running(self, name):
        """A process with the state directory `name`."""
        return self.rig.running(self.command("run", self.directory / name), env=self.environment)


def killed(version):
    def work(rig):
        count = WordCount(rig, version, {})
        for first, awaited in ((0, "some"), (300, "some"), (600, "all")):
            count.call("feed", first, 300)
            with count.running("state"):
                count.call("await", first + 300, awaited)

    return work


def under_rules(rig: Rig, version: str) -> None:
    home = pathlib.Path(tempfile.mkdtemp(dir=rig.directory))
    rules = (ROOM.parent / "docs/topic-rules.md").read_text().split("```yaml")[1].split("```")[0]
    (home / "rules.yaml").write_text(rules)
    with kalda_broker(rig.broker.binary, home) as broker:
        # The fixture has no retention, and these are the seven days of a new cluster.
        change = ["--alter", "--broker-defaults", "--add-config", "log.retention.ms=604800000"]
        for command in (["configs", *change], ["apply", "-f", home / "rules.yaml"]):
            rig.call([broker.binary, *command, "--bootstrap-server", broker.bootstrap])
        count = WordCount(Rig(rig.cache, broker, home), version, {"CONFORMANCE_REPLICAS": "1"}, prefix="tmp.")
        count.call("feed", 0, 300)
        with count.running("state"):
            count.call("await", 300, "all")


def scaled(version):
    def work(rig):
        count = WordCount(rig, version, {"STREAMS_GROUP": "1"})
        lines = iter(range(0, 3000, 300))

        def more():
            first = next(lines)
            count.call("feed", first, 300)
            count.call("await", first + 300, "all")

        tools = Tools(rig, version)
        with count.running("b") as second:
            with count.running("a"):
                more()
                groups_with_members(tools, count.topic)
                if rig.broker.binary:
                    same_output(tools, count.topic)
            # The first process was killed in the middle of its work.
            more()
            with count.running("a") as first:
                more()
                leave(second)
                more()
                refused = groups(tools, "--delete", "--group", count.topic, check=False)
                expect_contains(refused.stdout, "is not EMPTY")
                leave(first)
        empty_group(tools, count.topic)

    return work


def leave(process):
    """Ends a process, which leaves the group."""
    process.terminate()
    process.wait(STOP_SECONDS_MAX)


def adopted(version):
    """The application is killed each time, and goes on where it was."""
    def work(rig):
        jars = rig.cache.kafka_jars(version)
        home = pathlib.Path(tempfile.mkdtemp(dir=rig.directory))
        bootstrap, count = None, None
        for first, is_kafka in ((0, True), (300, False), (600, True)):
            command = [rig.broker.binary, "start", home / "server.properties"]
            with apache_broker(jars, version, home, bootstrap) if is_kafka else started(command, home, bootstrap) as broker:
                bootstrap = bootstrap or broker.bootstrap
                count = count or WordCount(Rig(rig.cache, broker, home), version, {"STREAMS_GROUP": "1"})
                count.call("feed", first, 300)
                with count.running("state"):
                    count.call("await", first + 300, "all")

    return work


def groups(tools, *arguments, check=True):
    return tools.run("kafka-streams-groups", *arguments, check=check)


def groups_with_members(tools, group):
    """Kafka's tool with a group of two processes with two threads each."""
    expect(group in groups(tools, "--list").stdout.splitlines(), "the group is not listed")
    members = groups(tools, "--describe", "--group", group, "--members").stdout
    expect(len(re.findall(rf"^{re.escape(group)} ", members, re.M)) == 4, f"there are not four members:\n{members}")
    active = {task for ids in re.findall(r"ACTIVE: ((?:\d+:\[[\d,]+\]; )+)", members) for task in tasks(ids)}
    expect(active == {(subtopology, str(index)) for subtopology in "01" for index in range(3)}, f"the tasks are {active}:\n{members}")
    state = groups(tools, "--describe", "--group", group, "--state", "--verbose").stdout
    expect_contains(state, "TARGET-ASSIGNMENT-EPOCH", "sticky")
    offsets = groups(tools, "--describe", "--group", group).stdout
    expect_contains(offsets, "OFFSET-LAG", f"{group}-KSTREAM-AGGREGATE-STATE-STORE-0000000003-repartition")
    # A new coordinator first asks a member for the description.
    if not tools.rig.broker.is_killed:
        topology = groups(tools, "--describe", "--group", group, "--topology").stdout
        expect_contains(topology, "Sub-topology: 0", "Source: KSTREAM-SOURCE-0000000000")


def same_output(tools, group):
    """Kalda's tool prints what Kafka's prints. The order of the rows may differ."""
    for view in (["--members", "--verbose"], ["--members"], ["--state", "--verbose"], ["--state"], ["--offsets", "--verbose"], ["--offsets"], ["--topology"]):
        arguments = ["--describe", "--group", group, *view]
        theirs = groups(tools, *arguments).stdout
        command = [tools.rig.broker.binary, "streams-groups", "--bootstrap-server", tools.rig.bootstrap, *arguments]
        ours = tools.rig.call(command).stdout
        expect(rows(ours) == rows(theirs), f"{' '.join(view)}:\n{ours}\nKafka prints:\n{theirs}")


def rows(printed):
    return sorted(line for line in printed.splitlines() if line)


def tasks(ids):
    return [(subtopology, index) for subtopology, indexes in re.findall(r"(\d+):\[([\d,]+)\]", ids) for index in indexes.split(",")]


def empty_group(tools, group):
    reset = groups(tools, "--reset-offsets", "--group", group, "--all-input-topics", "--to-earliest", "--execute").stdout
    expect_contains(reset, "NEW-OFFSET", group)
    deleted = groups(tools, "--delete", "--group", group, "--delete-all-internal-topics").stdout
    expect_contains(deleted, f"Deletion of requested streams groups ('{group}') was successful.", "Deletion of associated internal topics")
    topics = tools.run("kafka-topics", "--list").stdout
    expect("changelog" not in "".join(line for line in topics.splitlines() if line.startswith(group)), f"the internal topics remain:\n{topics}")
