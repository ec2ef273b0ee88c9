"""Upgrades a cluster of three nodes, one after the other, while clients work.

No node may end, no acknowledged record may be lost or stored twice, and no group may stop for long.
"""
import argparse
import json
import os
import pathlib
import subprocess
import tempfile
import time

from fixtures.broker import BrokerFailed
from fixtures.cache import ROOM, Cache
from fixtures.cluster import await_whole, create, running

CONFLUENT = "confluent-kafka==2.16.1"
PAUSE_SECONDS_MAX = 5
# Deleted files are removed soon, so that a restart finds some.
SETTINGS = ["log.segment.delete.delay.ms=3000", "metrics.listener="]


def upgrade(old, new, directory, python):
    """What the clients saw."""
    nodes = create(old, directory, 3, SETTINGS)
    with running(nodes):
        bootstrap = ",".join(node.bootstrap for node in nodes)
        program = [python, ROOM / "clients/python" / "during_upgrade.py", bootstrap]
        with subprocess.Popen(program, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as clients:
            clients.stdout.readline()
            for node in nodes:
                node.stop()
                node.command[0] = new
                node.start()
                node.await_ready()
                await_whole(new, nodes)
            finalize = [new, "features", "--bootstrap-server", bootstrap, "upgrade", "--release-version", "4.4"]
            done = subprocess.run(finalize, capture_output=True, text=True)
            if done.returncode != 0:
                raise BrokerFailed(f"the features cannot be finalized:\n{done.stdout}{done.stderr}")
            # The files of the last deleted topics are removed in this time.
            time.sleep(5)
            for node in nodes:
                node.complain_if_ended()
            seen, errors = clients.communicate("")
        if clients.returncode != 0:
            raise BrokerFailed(f"the clients failed:\n{errors}")
        return json.loads(seen)


def problem_of(seen):
    if seen["lost"] or seen["twice"]:
        return "records were lost or stored twice"
    if seen["pause"] > PAUSE_SECONDS_MAX:
        return f"a group stopped for more than {PAUSE_SECONDS_MAX} s"
    return None


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--from", dest="old", required=True, metavar="BINARY", help="the earlier Kalda")
    parser.add_argument("--to", dest="new", required=True, metavar="BINARY", help="the present one")
    parser.add_argument("--rounds", type=int, default=1, help="how often, each time with a new cluster (default: 1)")
    arguments = parser.parse_args()
    old, new = (str(pathlib.Path(binary).resolve()) for binary in (arguments.old, arguments.new))
    cache = Cache(os.environ.get("KALDA_CONFORMANCE_CACHE") or os.path.expanduser("~/.cache/kalda-conformance"))
    python = cache.python([CONFLUENT])
    passed = 0
    for number in range(1, arguments.rounds + 1):
        with tempfile.TemporaryDirectory(prefix="kalda-upgrade-") as directory:
            try:
                seen = upgrade(old, new, pathlib.Path(directory), python)
                problem = problem_of(seen)
            except BrokerFailed as failure:
                seen, problem = "", str(failure)
        passed += problem is None
        print(f"{'ok' if problem is None else 'FAIL'}  upgrade {number}  {seen}  {problem or ''}", flush=True)
    print(f"{passed} passed, {arguments.rounds - passed} failed")
    return 0 if passed == arguments.rounds else 1
