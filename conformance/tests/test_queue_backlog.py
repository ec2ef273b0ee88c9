"""The workers of the manual run each job once, although the backlog takes much longer than a lock."""
import contextlib
import json
import os
import pathlib
import re
import subprocess
import time

import pytest

from checks.checks import CONFLUENT_KAFKA, FRANZ_GO, KAFKA_CLIENTS
from checks.java_clients import java
from checks.queues import PAGE
from fixtures.broker import free_ports, started
from fixtures.cache import ROOM, Cache

JOBS = [f"slow{number}" for number in range(24)]
SECONDS_MAX = 120
CHARGE = """#!/bin/sh
echo "$(tr -d '"') 0" >> "$JOURNAL"
sleep 0.5
"""
BILLING = """import { appendFileSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
export class InvalidOrder extends Error {}
export async function charge(order) {
  appendFileSync(process.env.JOURNAL, `${order} 0\\n`);
  await setTimeout(500);
}
"""


@pytest.mark.full
def test_each_worker_of_the_manual_runs_a_backlog_once(cache: Cache, binary: str, directory: pathlib.Path) -> None:
    bootstrap, http = (f"127.0.0.1:{port}" for port in free_ports(2))

    def kalda(line: str, stdin: str = "") -> str:
        command = [binary, *line.split(), "-b", bootstrap]
        return subprocess.run(command, input=stdin, stdout=subprocess.PIPE, text=True, check=True, timeout=60).stdout

    def program(name: str, beginning: str, file: str) -> pathlib.Path:
        blocks = re.findall(r"^```\w+\n(.*?)^```", PAGE.read_text(), re.MULTILINE | re.DOTALL)
        text = next(block for block in blocks if block.startswith(beginning))
        text = re.sub(r'(?<=["/])(billing|orders)(?=["/])', name, text)
        (directory / file).write_text(text.replace("localhost:9092", bootstrap).replace("localhost:8082", http))
        return directory / file

    cache.program("curl")
    cache.program("jq")
    jars = cache.client_jars(KAFKA_CLIENTS[-1])
    (directory / "billing.mjs").write_text(BILLING)
    (directory / "charge").write_text(CHARGE)
    (directory / "charge").chmod(0o755)
    workers: dict[str, list[object]] = {
        "curl": ["sh", program("curl", "while ", "worker.sh")],
        "node": ["node", program("node", "import { InvalidOrder", "worker.mjs")],
        "work": [binary, "queue", "work", "work", "-b", bootstrap, "--", "./charge"],
        "python": [cache.python([f"confluent-kafka=={CONFLUENT_KAFKA}"]), "-B", program("python", "from billing", "worker.py")],
        "java": [*java(jars, cache.compiled("queue", KAFKA_CLIENTS[-1], jars)), program("java", "import org", "Worker.java")],
        "franz": [cache.go("franz", None, FRANZ_GO), bootstrap, "franz", "worker"],
    }
    settings = [f"listeners=PLAINTEXT://{bootstrap}", f"http.listener={http}", "schema.registry.listener=", "log.dirs=data"]
    start = [binary, "start", *(f"--override={it}" for it in settings)]
    with started(start, directory, bootstrap), contextlib.ExitStack() as stack:
        for name, command in workers.items():
            kalda(f"queue create {name} --lock 4s")
            kalda(f"produce {name}", "\n".join(JOBS))
            journal = directory / f"{name}.journal"
            journal.touch()
            environment = {**os.environ, "JOURNAL": str(journal), "PYTHONPATH": str(ROOM / "clients/python/queue")}
            worker = stack.enter_context(subprocess.Popen([str(word) for word in command], cwd=directory, env=environment))
            stack.callback(worker.kill)
        end = time.monotonic() + SECONDS_MAX
        while busy := [row for row in json.loads(kalda("queue list --json")) if row["ready"] + row["running"] + row["waiting"]]:
            assert time.monotonic() < end, busy
            time.sleep(0.5)
    ran = {name: (directory / f"{name}.journal").read_text().split()[::2] for name in workers}
    assert ran == dict.fromkeys(workers, JOBS)
