"""Scripts of the last release keep working."""
import json
import os
import pathlib
import re
import subprocess

import pytest

from fixtures import cluster, last_release
from fixtures.cache import ROOM, Cache

# This test comes last, because the gate builds the last release beside the others. The limit includes that build.
pytestmark = [pytest.mark.timeout(2400), pytest.mark.alone]

SETTINGS = [
    "metrics.listener=",
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:ANONYMOUS",
    "remote.log.storage.system.enable=true",
    "remote.log.manager.task.interval.ms=200",
    "rlmm.config.remote.log.metadata.topic.num.partitions=1",
    "log.initial.task.delay.ms=0",
    "log.retention.check.interval.ms=200",
]
# Ids, addresses and times.
VARYING = re.compile(r"(?<![\w-])[\w-]{22}(?![\w-])|127\.0\.0\.1:\d+|\d{13}|\d{4}-\d\d-\d\dT[\d:.]+Z")


class Shell:
    """A node, and a shell in which `kalda` is the binary of that node."""

    def __init__(self, binary: str, home: pathlib.Path) -> None:
        (home / "store").mkdir(parents=True)
        self.home = home
        (self.node,) = cluster.create(binary, home, 1, [*SETTINGS, f"rsm.config.storage.url=file://{home}/store"])

    def run(self, line: str, **variables: str) -> str:
        address = self.node.bootstrap
        variables |= {"BINARY": self.node.command[0], "S": address, "KALDA_BROKERS": address, "XDG_CONFIG_HOME": str(self.home)}
        script = ["bash", "-ec", f'kalda() {{ "$BINARY" "$@"; }}; {line}']
        environment = os.environ | variables
        done = subprocess.run(script, cwd=self.home, env=environment, input="", stdout=subprocess.PIPE, text=True, timeout=120)
        return done.stdout.replace(str(self.home), "HOME") + (f"exit code {done.returncode}" if done.returncode else "")


def comparable(printed: str) -> str:
    """The ACLs of one resource come in the order of their random ids."""
    text = re.sub(r"(\t\(principal=.*\n)+", lambda it: "".join(sorted(it[0].splitlines(keepends=True))), printed)
    # The sizes and the times of the last writes in `topic list`.
    text = re.sub(r',"size":\w+,"lastWrite":[^}]*', "", text)
    if re.match(r"TOPIC *\tPARTITIONS\tREPLICAS", text):
        text = "\n".join("\t".join(line.split("\t")[:3]) for line in text.splitlines())
    if text.startswith('[{"resourceType"'):
        text = "\n".join(sorted(map(json.dumps, json.loads(text))))
    return VARYING.sub("…", text)


def transcript(binary: str, home: pathlib.Path) -> list[str]:
    shell, other = Shell(binary, home / "own"), Shell(binary, home / "other")
    lines = (ROOM / "data/own_commands.txt").read_text().splitlines()[1:]
    with cluster.running([shell.node, other.node]):
        return [f"$ {line}\n" + comparable(shell.run(line, O=other.node.bootstrap)) for line in lines]


def test_command_lines_keep_their_results(cache: Cache, binary: str, directory: pathlib.Path) -> None:
    before, now = transcript(last_release.binary(cache), directory / "old"), transcript(binary, directory / "new")
    print("\n".join(now))
    differences = [f"before {old}\nnow {new}" for old, new in zip(before, now, strict=True) if old != new]
    assert not differences, "\n".join(differences)
