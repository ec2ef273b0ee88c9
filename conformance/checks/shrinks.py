"""Shrinks topics while foreign clients use them, and while the tool and nodes are killed."""
import functools
import json
import re

from fixtures import cluster
from fixtures.broker import apache_broker
from fixtures.check import Full, expect, expect_contains

from .applications import Application
from .backups import background, servers, sizes, until
from .checks import KAFKA_TOOLS
from .mirrors import kill

GROUPS = {"Java": ["classic", "cooperative", "consumer"], "librdkafka": ["classic"], "franz": ["classic"], "sarama": ["classic"]}
HASHES = {"Java": "murmur2", "librdkafka": "crc32", "franz": "murmur2", "sarama": "fnv1a"}


def shrink(scene, nodes, topic, count, *arguments, check=True):
    return scene.kalda("topic", nodes, "shrink", topic, "--partitions", count, *arguments, check=check)


def described(scene, nodes, topic):
    return scene.kalda("topics", nodes, "--describe", "--topic", topic, check=False).stdout


def count_of(scene, nodes, topic):
    found = re.search(r"PartitionCount: (\d+)", described(scene, nodes, topic))
    return found and int(found[1])


def while_running(client, scene):
    """From 12 to 6 while the application runs, and then to 4 while it is stopped."""
    application = Application(scene, client, "t", GROUPS[client])
    with scene.nodes("cluster", 1) as nodes:
        scene.kalda("topics", nodes, "--create", "--topic", "t", "--partitions", 12)
        with application.running(servers(nodes)):
            application.await_progress()
            partitions = dict(line.split() for line in scene.read(servers(nodes), "t", "%k %p\n"))
            expect_contains(shrink(scene, nodes, "t", 5, check=False).stderr, "choose a divisor of 12")
            expect_contains(shrink(scene, nodes, "t", 6, check=False).stderr, "use --allow-producers")
            shrunk = shrink(scene, nodes, "t", 6, "--allow-producers", "--json")
            paused_ms = json.loads(shrunk.stdout)["pausedMs"]
            expect_contains(shrunk.stderr, "Waiting for the running groups to rebalance.")
            expect("may still have removed partitions" not in shrunk.stderr, shrunk.stderr)
            application.await_progress(200)
        application.expect_stored(servers(nodes))
        application.expect_read_once()
        failed = len(application.numbers["failed"])
        of_remaining = [it for it in application.numbers["failed"] if int(partitions[f"key-{it % 40}"]) < 6]
        expect(client == "franz" or not of_remaining, f"records for remaining partitions have failed: {of_remaining}")
        print(f"    {client}: the producer waited {paused_ms} ms; {failed} of {failed + len(application.numbers['ok'])} records failed")
        expect_contains(shrink(scene, nodes, "t", 4, "--allow-repeats").stdout, f"by {HASHES[client]}")
        with application.running(servers(nodes)):
            application.await_progress()
        application.expect_stored(servers(nodes))
        expect(len(application.numbers["failed"]) == failed, "records failed after the shrink")


def fill(scene, nodes, partitions, records):
    """Returns the records that the group "half" has yet to read."""
    scene.kalda("topics", nodes, "--create", "--topic", "t", "--partitions", partitions, "--config", "retention.ms=-1")
    scene.kcat(servers(nodes), "-P", "-t", "t", "-K", ":", "-H", "origin=kcat", "-z", "lz4", "-X", "enable.idempotence=true", stdin="".join(f"k{n % 500}:{n}\n" for n in range(records)))
    scene.kalda("consumer-groups", nodes, "--reset-offsets", "--group", "half", "--topic", "t", "--to-offset", records // partitions // 2, "--execute")
    return contents(scene, nodes)


def contents(scene, nodes):
    """The records of each key in their order, and whether the group has read each."""
    offsets, by_key = scene.committed(nodes, "half", "t"), {}
    lines = [line.split() for line in scene.read(servers(nodes), "t")]
    for partition, offset, time, key, headers, value in sorted(lines, key=lambda line: int(line[1])):
        by_key.setdefault(key, []).append((time, headers, value, int(offset) < offsets[int(partition)]))
    return by_key


def with_kills(scene):
    with scene.nodes("cluster", 3) as nodes:
        before, count = fill(scene, nodes, 64, 50000), 64
        steps = {
            "copy": lambda: "__shrink" in scene.kalda("topics", nodes, "--list").stdout,
            "pause": lambda: "shrink.paused" in described(scene, nodes, "t"),
            "replacement": lambda: count_of(scene, nodes, "t") < count,
        }
        kills = [("copy", None), ("pause", None), ("copy", nodes[:1]), ("pause", nodes[1:2]), ("replacement", nodes[2:]), ("pause", nodes), ("replacement", nodes)]
        for step, victims in kills:
            with background([scene.binary, "topic", "shrink", "--bootstrap-server", servers(nodes), "t", "--partitions", count // 2]) as tool:
                until(f"step {step}", steps[step])
                for node in victims or []:
                    kill(node)
                for node in victims or []:
                    # A single node misses the rest of the shrink.
                    output = tool.communicate(timeout=120)[0] if len(victims) == 1 else ""
                    node.start()
                if not victims:
                    tool.kill()
                output = output if victims and len(victims) == 1 else tool.communicate(timeout=120)[0]
            for node in nodes:
                node.await_ready()
            cluster.await_whole(scene.binary, nodes)
            until("end of the pause", lambda: not steps["pause"]())
            had, count = count, count_of(scene, nodes, "t")
            print(f"    {len(victims) if victims else 'the tool'} killed at the {step}: {had} -> {count} partitions")
            expect(count == had // 2 if tool.returncode == 0 else count == had or not victims, f"{count} partitions after: {output}")
            expect(contents(scene, nodes) == before, f"records or offsets differ after a kill at the {step}")
        until("end of the staging topics", lambda: not steps["copy"]())
        errors = [line for node in nodes for log in node.directory.glob("life-*.log") for line in log.read_text().splitlines() if "are missing now" in line]
        expect(not errors, f"a node has reported a loss: {errors[:3]}")


def back_to_apache(scene):
    with scene.nodes("cluster", 1) as nodes:
        before = fill(scene, nodes, 6, 3000)
        refused = scene.kalda("topics", nodes, "--alter", "--topic", "t", "--partitions", 4, check=False)
        expect_contains(refused.stdout, "The topic t currently has 6 partition(s); 4 would not be an increase.")
        expect_contains(refused.stderr, "kalda topic shrink")
        expect_contains(shrink(scene, nodes, "t", 4, "--dry-run").stdout, "Group half continues with its next record.")
        expect(count_of(scene, nodes, "t") == 6, "the plan has changed the topic")
        for count in (4, 2):
            shrink(scene, nodes, "t", count)
    (nodes[0].directory / "data").rename(scene.folder("again") / "kafka-data")
    with apache_broker(scene.cache.kafka_jars(KAFKA_TOOLS), KAFKA_TOOLS, scene.directory / "again") as again:
        until("leaders", lambda: sizes(scene, [again], "t") > 0)
        expect(count_of(scene, [again], "t") == 2 and contents(scene, [again]) == before, "Apache Kafka serves other records or offsets")
        scene.kcat(again.bootstrap, "-P", "-t", "t", stdin="new\n")
        expect("new" in scene.read(again.bootstrap, "t", "%s\n"), "Apache Kafka does not append")
        expect_contains(shrink(scene, [again], "t", 1, check=False).stderr, "runs Apache Kafka")


CHECKS = {
    **{f"{client}: a running producer and running groups; keys follow its partitioner": functools.partial(while_running, client) if client == "librdkafka" else Full(functools.partial(while_running, client)) for client in GROUPS},
    "kills: the tool, one node and all nodes, at each step": Full(with_kills),
    "Apache Kafka: starts on the directory, and serves records and offsets": Full(back_to_apache),
}
