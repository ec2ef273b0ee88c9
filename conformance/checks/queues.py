"""Unchanged share consumers get pauses and order by key. Those in Python and Java are the workers of the manual."""
import json
import pathlib
import re
import time
from collections.abc import Callable, Iterator

from fixtures.cache import ROOM
from fixtures.check import Check, Rig, expect

from .java_clients import java

PAGE = ROOM.parent / "docs/share-groups.md"
PAUSES_MS = [300, 900]
SECONDS_MAX = 60
# A worker releases `third` twice and `never` always, and rejects `invalid`.
JOBS = {"a": ["third", "a2", "a3"], "b": ["b1", "invalid", "b3"], "c": ["never", "c2"]}
ATTEMPTS = {"third": 3, "never": 3}

# Returns the command of a worker for the queue and the topic with this name.
type Worker = Callable[[Rig, str], list[object]]


def checks(java_version: str, franz: str, confluent: str) -> Iterator[Check]:
    def in_python(rig: Rig, name: str) -> list[object]:
        return [rig.cache.python([f"confluent-kafka=={confluent}"]), "-B", from_page(rig, name, "python", "worker.py")]

    def in_java(rig: Rig, name: str) -> list[object]:
        jars = rig.cache.client_jars(java_version)
        return [*java(jars, rig.cache.compiled("queue", java_version, jars)), from_page(rig, name, "java", "Worker.java")]

    def in_go(rig: Rig, name: str) -> list[object]:
        return [rig.cache.go("franz", None, franz), rig.bootstrap, name, "worker"]

    def check(client: str, worker: Worker) -> Check:
        what = "queue: pauses, order by key and failed records"
        return Check(client, what, lambda rig: work(rig, worker), needs_binary=True, needs_peace="a lost lock costs an attempt")

    yield check(f"confluent-kafka {confluent}", in_python)
    yield check(f"kafka-clients {java_version}", in_java)
    yield check(f"franz-go {franz}", in_go)


def from_page(rig: Rig, name: str, language: str, file: str) -> pathlib.Path:
    """The page's program, with the address and the names of this run."""
    program = re.findall(rf"^```{language}\n(.*?)^```", PAGE.read_text(), re.MULTILINE | re.DOTALL)[0]
    path = pathlib.Path(rig.directory) / file
    path.write_text(re.sub(r'"(billing|orders)"', f'"{name}"', program).replace("localhost:9092", rig.bootstrap))
    return path


def work(rig: Rig, worker: Worker) -> None:
    def kalda(*arguments: str, stdin: str = "") -> str:
        return str(rig.call([rig.broker.binary, *arguments, "-b", rig.bootstrap], stdin=stdin).stdout)

    name, journal = rig.topic("queue"), pathlib.Path(rig.directory) / "journal"
    journal.touch()
    kalda("queue", "create", name, "--order-by-key", "--pauses", ",".join(f"{pause}ms" for pause in PAUSES_MS))
    # The batch is so large that a worker gets only a part of it.
    lines = "".join(f"{key}:{job} {'.' * 1000}\n" for key, jobs in JOBS.items() for job in jobs)
    kalda("produce", name, "-K:", "-X", "compression.type=none", stdin=lines)
    environment = {"JOURNAL": str(journal), "PYTHONPATH": str(ROOM / "clients/python/queue")}
    with rig.running(worker(rig, name), env=environment) as process:
        end = time.monotonic() + SECONDS_MAX
        while not re.search(r'"lag":0\b', kalda("group", "describe", name, "--json")):
            expect(process.poll() is None and time.monotonic() < end, f"the worker has not finished:\n{journal.read_text()}")
            time.sleep(0.2)
    seen = [(job, int(at_ms)) for job, at_ms in map(str.split, journal.read_text().splitlines())]
    expect([job for job, _ in seen[:3]] == [jobs[0] for jobs in JOBS.values()], f"the keys did not begin side by side: {seen}")
    for jobs in JOBS.values():
        wanted = [job for job in jobs for _ in range(ATTEMPTS.get(job, 1))]
        expect([job for job, _ in seen if job in jobs] == wanted, f"the order is not {wanted}: {seen}")
    for repeated in ATTEMPTS:
        times = [at_ms for job, at_ms in seen if job == repeated]
        # Each clock counts whole milliseconds.
        is_early = any(times[index + 1] - times[index] < pause - 2 for index, pause in enumerate(PAUSES_MS))
        expect(not is_early, f"{repeated} came early: {times}")
    failed = [(row["value"].split()[0], row["attempts"]) for row in json.loads(kalda("queue", "failed", name, "--json"))]
    expect(failed == [("invalid", 1), ("never", 3)], f"the failed records are {failed}")
