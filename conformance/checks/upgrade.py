"""Upgrades a cluster of three nodes, one after the other, while clients work.

No node may end, no acknowledged record may be lost or stored twice, and no group may stop for long.
"""
import json
import subprocess
import time

from fixtures.broker import BrokerFailed
from fixtures.cache import ROOM
from fixtures.cluster import await_whole, create, running

from .checks import CONFLUENT_KAFKA

CONFLUENT = f"confluent-kafka=={CONFLUENT_KAFKA}"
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
                expect_versions(new, bootstrap, nodes.index(node) + 1, len(nodes))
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


def expect_versions(new: str, bootstrap: str, upgraded: int, count: int) -> None:
    def printed(*command: str) -> str:
        return subprocess.run([new, *command, "--bootstrap-server", bootstrap], capture_output=True, text=True).stdout

    build = subprocess.check_output([new, "--version"], text=True).removeprefix("kalda ").strip()
    ids = ", ".join(str(id) for id in range(1, upgraded + 1))
    assert f"{build} on {ids}\n" in printed("cluster", "health")
    assert ("Complete the upgrade" in printed("doctor")) == (upgraded < count)


def problem_of(seen):
    if seen["lost"] or seen["twice"]:
        return "records were lost or stored twice"
    if seen["pause"] > PAUSE_SECONDS_MAX:
        return f"a group stopped for more than {PAUSE_SECONDS_MAX} s"
    return None
