"""Scripts and data of the last release keep working."""
import json
import os
import pathlib
import re
import subprocess

import pytest

from fixtures import cluster, last_release
from fixtures.cache import ROOM, Cache
from fixtures.processes import until

# These tests come last, because the gate builds the last release beside the others. The limit includes that build.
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

    def ok(self, line: str) -> str:
        printed = self.run(line)
        assert "exit code" not in printed, f"{line}\n{printed}"
        return printed


def comparable(printed: str) -> str:
    """The ACLs of one resource come in the order of their random ids."""
    text = re.sub(r"(\t\(principal=.*\n)+", lambda it: "".join(sorted(it[0].splitlines(keepends=True))), printed)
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


def test_journal_store_and_backup_open_whole(cache: Cache, binary: str, directory: pathlib.Path) -> None:
    shell = Shell(last_release.binary(cache), directory)
    with cluster.running([shell.node]):
        small = "-c internal.segment.bytes=100 -c local.retention.bytes=1"
        shell.ok(f"kalda topic create tiered -c remote.storage.enable=true {small}")
        shell.ok("kalda topic create diskless -c diskless.enable=true; kalda topic create journaled")
        shell.ok("for value in a b c d; do for topic in tiered diskless; do echo $value | kalda produce $topic; done; done")
        local_start = "kalda get-offsets --bootstrap-server $S --topic tiered --time earliest-local"
        until("segments have left the disk", lambda: shell.run(local_start) == "tiered:0:3\n")
        shell.ok("kalda backup --to file://$PWD/backups; kalda profile create old -b $S")

    def is_journaled() -> bool:
        # Frequent syncs open the journal. Its first checkpoint follows 30 s later.
        shell.ok("seq -f marker-%g 300 | kcat -b $S -P -t busy -X batch.num.messages=1 -X max.in.flight=1")
        return any(b"marker-300" in it.read_bytes() for it in directory.glob("node-1/data/kalda-journal-*"))

    shell.node.start()
    try:
        shell.node.await_ready()
        shell.ok("for value in a b; do echo $value | kalda produce journaled; done")
        until("the journal takes records", is_journaled)
        shell.ok("for value in c d; do echo $value | kalda produce journaled; done")
    finally:
        shell.node.process.kill()
        shell.node.process.wait()
    # A power cut takes what only the page cache had.
    (segment,) = directory.glob("node-1/data/journaled-0/*.log")
    os.truncate(segment, segment.stat().st_size // 2)

    shell.node.command[0] = binary
    with cluster.running([shell.node]):
        shell.ok("kalda backup verify --from file://$PWD/backups")
        shell.ok("kalda restore --from file://$PWD/backups --backup 1 --topic tiered --rename tiered=restored")
        for topic in ["journaled", "tiered", "diskless", "restored"]:
            assert shell.ok(f"echo e | kalda produce {topic} --profile old; kcat -b $S -C -e -q -t {topic}") == "a\nb\nc\nd\ne\n"
        assert "from the journal" in shell.node.output().read_text()
        shell.ok("kalda store check; kalda backup --to file://$PWD/backups; kalda cluster health")
