"""Three healthy nodes work with busy cores, stalling disks and a bad network. No broker may be fenced."""
import contextlib
import itertools
import os
import pathlib
import re
import subprocess
import sys
import threading
import time
from collections.abc import Iterator

from fixtures.check import expect

from . import surroundings
from .surroundings import address, inside

NODES, CLIENT = [1, 2, 3], 9
STALL_SECONDS, STALL_EVERY_SECONDS = 5, 30
# How long after the end of a stall an election can still be its result.
ELECTION_SECONDS = 5
RECORDS_PER_SECOND = 20
VERDICT = re.compile(r".*(is fenced|is the active controller|resigns as the active controller).*")
ELECTED = re.compile(r"node (\d+): .*is the active controller \(epoch (\d+)\)")


@contextlib.contextmanager
def started(command: list[str], log: pathlib.Path) -> Iterator[None]:
    environment = {**os.environ, "CLUSTER_ID": "a2FsZGEtYmVuY2htYXJrcw"}
    with log.open("w") as output, subprocess.Popen(command, stdout=output, stderr=output, env=environment) as process:
        try:
            yield
            expect(process.poll() is None, f"{command} has ended\n{log.read_text()[-2000:]}")
        finally:
            process.kill()


def node(binary: str, home: pathlib.Path, id: int) -> list[str]:
    settings = [
        "process.roles=broker,controller",
        f"node.id={id}",
        "controller.quorum.voters=" + ",".join(f"{id}@{address(id)}:9093" for id in NODES),
        "controller.listener.names=CONTROLLER",
        f"listeners=PLAINTEXT://{address(id)}:9092,CONTROLLER://{address(id)}:9093",
        f"log.dirs={home / 'disk/data'}",
    ]
    return [*inside(id), binary, "start", *(part for setting in settings for part in ("--override", setting))]


def elected(verdicts: set[str]) -> list[int]:
    """The nodes that became the active controller, in order."""
    elections = filter(None, map(ELECTED.match, verdicts))
    return [int(it[1]) for it in sorted(elections, key=lambda it: int(it[2]))]


def check(binary: str, directory: pathlib.Path, minutes: float, burners: int) -> None:
    homes = {id: directory / str(id) for id in NODES}
    kalda, servers = [*inside(CLIENT), binary], ["-b", ",".join(f"{address(id)}:9092" for id in NODES)]

    def verdicts() -> set[str]:
        lines = ((id, line) for id in NODES for line in (homes[id] / "log").read_text().splitlines())
        return {f"node {id}: {line}" for id, line in lines if VERDICT.match(line)}

    with contextlib.ExitStack() as stack:
        stack.enter_context(surroundings.network([*NODES, CLIENT]))
        for id, home in homes.items():
            home.mkdir()
            stack.enter_context(surroundings.disk(home))
            stack.enter_context(started(node(binary, home, id), home / "log"))
        create = [*kalda, "topic", "create", "t", "-p", "6", "-r", "3", "--if-not-exists", *servers]
        expect(any(subprocess.run(create, capture_output=True).returncode == 0 for _ in range(30)), "no topic was created")
        allowed, end = verdicts(), time.monotonic() + minutes * 60
        for burner in range(burners):
            stack.enter_context(started([sys.executable, "-c", "while True: pass"], directory / f"burner-{burner}"))

        def stall() -> None:
            for id, home in itertools.cycle(homes.items()):
                if time.monotonic() + STALL_EVERY_SECONDS > end:
                    return
                time.sleep(STALL_EVERY_SECONDS - STALL_SECONDS - ELECTION_SECONDS)
                earlier = verdicts()
                surroundings.stall(home, STALL_SECONDS)
                time.sleep(ELECTION_SECONDS)
                new = verdicts() - earlier
                # A controller whose own disk stalls resigns, or falls silent if it is appending. Nothing else may happen.
                if elected(earlier)[-1] == id and len(elected(new)) <= 1:
                    allowed.update(line for line in new if "is fenced" not in line)

        stalls, sent = threading.Thread(target=stall), 0
        stalls.start()
        with subprocess.Popen([*kalda, "produce", "t", *servers], stdin=subprocess.PIPE, text=True) as producer:
            while time.monotonic() < end:
                print(sent, file=producer.stdin, flush=True)
                sent += 1
                time.sleep(1 / RECORDS_PER_SECOND)
        stalls.join()
        stored = subprocess.run([*kalda, "consume", "t", "-e", "-o", "beginning", *servers], capture_output=True).stdout.split()
        expect(sorted(map(int, stored)) == list(range(sent)), f"{len(stored)} of {sent} records are stored")
        found = sorted(verdicts() - allowed)
        expect(not found, "\n".join([f"{len(found)} verdicts:", *found]))
        print(f"ok  {minutes:g} minutes, {sent} records: no broker was fenced")
