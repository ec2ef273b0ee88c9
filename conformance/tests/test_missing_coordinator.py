"""No broker lists the groups of a coordinator that is down. A command that needs all groups waits for it."""
import re
import subprocess

import pytest

from checks.backups import Scene, background, servers, until

# Several times what the command takes when it does not wait.
PATIENCE_SECONDS = 5


def test_a_shrink_waits_for_the_coordinator_of_a_stopped_group(scene: Scene) -> None:
    with scene.nodes("cluster", 3, ["offsets.topic.num.partitions=1", "offsets.topic.replication.factor=1"]) as nodes:
        scene.kalda("consumer-groups", nodes, "--describe", "--group", "stopped", check=False)

        def leader() -> str:
            described = scene.kalda("topics", nodes, "--describe", "--topic", "__consumer_offsets").stdout
            return str(re.findall(r"Leader: (\S+)", described)[0])

        coordinator = nodes[int(leader()) - 1]
        others = [node for node in nodes if node is not coordinator]
        replicas = ":".join(str(node.id) for node in others)
        scene.kalda("topics", nodes, "--create", "--topic", "t", "--replica-assignment", f"{replicas},{replicas}")
        scene.kcat(servers(nodes), "-P", "-t", "t", "-K", ":", stdin="".join(f"k{n}:{n}\n" for n in range(100)))
        reset = ["--reset-offsets", "--group", "stopped", "--topic", "t", "--to-offset", "10", "--execute"]
        scene.kalda("consumer-groups", nodes, *reset)
        coordinator.stop()
        until("partition without a leader", lambda: not leader().isdigit())

        plan = ["topic", "shrink", "t", "--partitions", "1", "--dry-run"]
        with background([scene.binary, *plan, "--bootstrap-server", servers(others)]) as tool:
            with pytest.raises(subprocess.TimeoutExpired):
                print(tool.communicate(timeout=PATIENCE_SECONDS)[0])
            coordinator.start()
            output = tool.communicate(timeout=120)[0]
        assert tool.returncode == 0 and "Group stopped continues with its next record." in output, output
        assert "waiting up to 120 s for all coordinators" in output
