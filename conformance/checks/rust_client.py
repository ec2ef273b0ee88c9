"""The Rust client of this repository, in one group with the Java client. `rust_alone.py` has its other tests."""
import os
import subprocess

from fixtures.cache import ROOM, install
from fixtures.check import expect

from .kafka_tools import tool_check


def checks(version):
    yield tool_check("kalda-client", version, "a cooperative group of Java and Rust members", mixed, {})


def mixed(tools):
    """Java and Rust members share a group. Each of them leads it once."""
    # The topics and the group of the example.
    topic, keys = "my_topic1", [f"k{number}" for number in range(40)]
    for name, partitions in ((topic, "4"), ("payments", "1")):
        tools.run("kafka-topics", "--create", "--if-not-exists", "--topic", name, "--partitions", partitions)
    # With the features of the whole workspace, which is usually compiled already.
    install(["cargo", "build", "--quiet", "--workspace", "--example", "group", "--manifest-path", ROOM.parent / "Cargo.toml"])
    java = ["--topic", topic, "--group", "test_group", "--command-property", "auto.offset.reset=earliest", "--command-property",
            "partition.assignment.strategy=org.apache.kafka.clients.consumer.CooperativeStickyAssignor"]
    with tools.running("kafka-console-consumer", *java) as first:
        tools.run("kafka-console-producer", "--topic", topic, stdin="hello\n")
        expect(first.stdout.readline() == "hello\n", "the Java member does not read")
        rust = subprocess.Popen([ROOM.parent / "target/debug/examples/group"], env={**os.environ, "BOOTSTRAP_SERVERS": tools.rig.bootstrap}, stdout=subprocess.PIPE, text=True)
        held = follow(rust, set(), lambda held: {"payments-0"} < held)
    try:
        held = follow(rust, held, lambda held: len(held) == 5)
        with tools.running("kafka-console-consumer", *java) as second:
            held = follow(rust, held, lambda held: len(held) < 4)
            text = "".join(f"{key}:{key}\n" for key in keys)
            tools.run("kafka-console-producer", "--topic", topic, "--reader-property", "parse.key=true", "--reader-property", "key.separator=:", stdin=text)
            tools.run("kafka-console-producer", "--topic", "payments", stdin="end\n")
            read = [line.split(": ")[1].strip() for line in iter(rust.stdout.readline, "payments-0 offset 0: 3 bytes\n")]
            others = [second.stdout.readline().strip() for _ in range(len(keys) - len(read))]
            expect(sorted(read + others) == sorted(keys) and read and others, f"Rust read {read}, Java {others}")
    finally:
        rust.kill()
        rust.wait()


def follow(member, held, until):
    """Reads what the example prints about its partitions until they are as expected."""
    while not until(held):
        line = member.stdout.readline()
        expect(line, f"the member ended with {held}")
        match line.split():
            case ["got", partition]:
                held = held | {partition}
            case ["gave", "back", partition]:
                held = held - {partition}
    return held
