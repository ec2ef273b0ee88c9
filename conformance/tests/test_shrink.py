"""Four clients run through a shrink, while the tool and nodes are killed at each step."""
from collections.abc import Callable

import pytest

from checks import shrinks
from checks.backups import Scene, background, servers, until
from plugins.cases import titled


@pytest.mark.parametrize("check", titled(shrinks.CHECKS))
def test_shrink(check: Callable[[Scene], None], scene: Scene) -> None:
    check(scene)


def test_a_group_reads_all_records_of_partitions_that_are_added_right_after_a_shrink(scene: Scene) -> None:
    """The librdkafka of kcat has no leader epochs, and refreshes its metadata every five minutes."""
    written: set[str] = set()
    output = scene.folder("consumer") / "records"
    output.touch()
    with scene.nodes("cluster", 1) as nodes:

        def write_and_await(age: str, count: int) -> None:
            for partition in range(4):
                records = [f"{age}-{partition}-{number}" for number in range(count)]
                scene.kcat(servers(nodes), "-P", "-t", "t", "-p", partition, stdin="\n".join(records) + "\n")
                written.update(records)
            until(f"arrival of all {age} records", lambda: set(output.read_text().split()) == written)

        scene.kalda("topics", nodes, "--create", "--topic", "t", "--partitions", 4)
        settings = ["-X", "auto.offset.reset=earliest", "-X", "auto.commit.interval.ms=200"]
        consumer = [scene.cache.program("kcat"), "-b", servers(nodes), "-G", "g", "-E", "-q", "-u", *settings, "t"]
        with background(["sh", "-c", 'exec "$@" >"$0"', output, *consumer]):
            write_and_await("old", 20)
            until("commits", lambda: sum(scene.committed(nodes, "g", "t").values()) == len(written))
            shrinks.shrink(scene, nodes, "t", 2)
            scene.kalda("topics", nodes, "--alter", "--topic", "t", "--partitions", 4)
            write_and_await("new", 30)
