"""Compose files for other images, in which only the name of the image is changed: their volumes and health checks."""

import contextlib
from collections.abc import Iterator

from fixtures.check import Check, Full, Rig, expect, expect_contains
from fixtures.engine import Engine

from .compose import await_line

SERVES = "Transitioning from RECOVERY to RUNNING"
TOPICS = ("kafka-topics", "--bootstrap-server", "localhost:9092")
# The mount point, the user, and the command.
VOLUMES = [
    ("/bitnami/kafka", "1001:1001", []),
    ("/bitnami", "1001", []),
    ("/var/lib/kafka", "1001:1001", []),
    ("/tmp/kraft-combined-logs", "1000", []),
    ("/kafka", "1000", []),
    ("/var/lib/redpanda/data", "101:101", ["redpanda start", "--smp 1"]),
]
QUICK_START = [
    *("redpanda", "start", "--mode dev-container", "--smp 1"),
    "--kafka-addr internal://0.0.0.0:29092,external://0.0.0.0:19092",
    "--advertise-kafka-addr internal://localhost:29092,external://outside:19092",
]
# Each must pass, and fail for a port that is closed or a name that is wrong.
HEALTH_CHECKS = [
    *(f"nc {options} localhost 19092" for options in ("-z", "-vz", "-zv", "-z -w 2", "-w 2 -z", "-z -v", "-zw2")),
    "nc localhost 19092 -z",
    "netstat -ltn | grep 19092",
    "curl -fsS --max-time 5 http://localhost:9644/v1/status/ready | grep ready",
    "curl -f localhost:9644/v1/status/ready",
    "rpk cluster health -X admin.hosts=localhost:9644 | grep -E 'Healthy:.+true'",
    "pgrep -x java",
]


@contextlib.contextmanager
def serving(engine: Engine, *arguments: str) -> Iterator[str]:
    container = engine.call("run", "--detach", *arguments).split()[-1]
    try:
        await_line(engine, container, SERVES)
        yield container
    finally:
        engine.call("rm", "--force", "--volumes", "--time", "5", container)


def checks(engine: Engine, image: str) -> Iterator[Check]:
    def volumes(_: Rig) -> None:
        for number, (point, user, command) in enumerate(VOLUMES):
            arguments = ["--volume", f"data-{number}:{point}", "--user", user, image, *command]
            with serving(engine, *arguments) as container:
                engine.call("exec", container, *TOPICS, "--create", "--topic", "kept")
            with serving(engine, *arguments) as container:
                expect("kept" in engine.call("exec", container, *TOPICS, "--list"), f"the data is not in {point}")

    def quick_start(_: Rig) -> None:
        with serving(engine, image, *QUICK_START) as container:
            lines = [f"{line} || echo failed: {line!r}" for line in HEALTH_CHECKS]
            for line in HEALTH_CHECKS:
                wrong = line.replace("19092", "19099").replace("9644", "9649").replace("java", "other")
                lines.append(f"{wrong} && echo failed: {wrong!r}")
            lines += ["rpk cluster health", "rpk cluster info", "rpk topic create a b -p 3 -c retention.ms=-1", "rpk topic list"]
            output = engine.call("exec", container, "sh", "-c", "\n".join(lines))
            expect("failed:" not in output, output)
            expect_contains(output, "Healthy:  true", "localhost  29092", "b  3  1")
        for option, why in (("--set redpanda.enable_sasl=true", "requires protection"), ("--seeds a", "cluster of its own")):
            expect_contains(engine.call("run", "--rm", "--timeout", "30", image, *QUICK_START, option, check=False), why)

    yield Check("replaced image", "data stays in the volumes of other images", Full(volumes))
    yield Check("replaced image", "Redpanda's quick start, and health checks", quick_start)
