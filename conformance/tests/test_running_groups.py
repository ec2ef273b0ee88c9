"""`kalda group seek` moves the groups of foreign clients while their members read and commit."""
import collections

import pytest

from checks.applications import Application
from checks.backups import Scene, servers, until
from checks.shrinks import GROUPS


@pytest.mark.full
@pytest.mark.parametrize("client", GROUPS)
def test_no_member_commits_over_the_new_position(client: str, scene: Scene) -> None:
    groups = [group for group in GROUPS[client] if group != "streams"]
    application = Application(scene, client, "t", groups)
    with scene.nodes("cluster", 3) as nodes:
        scene.kalda("topics", nodes, "--create", "--topic", "t", "--partitions", 4)
        with application.running(servers(nodes)):
            application.await_progress()
            earlier = list(application.numbers["ok"])
            for group in groups:
                assert "rejoin" in scene.kalda("group", nodes, "seek", group, "-t", "t", "--to", "start").stderr

            def all_are_read_again() -> bool:
                counts = [collections.Counter(application.numbers[group]) for group in groups]
                return all(count[number] >= 2 for count in counts for number in earlier)

            until("the second delivery of the earlier records", all_are_read_again)
            application.await_progress()
