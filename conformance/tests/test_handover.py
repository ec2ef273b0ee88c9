"""Planned changes of leader lose no record with acks=1."""
import pathlib

import pytest

from checks import handover
from checks.checks import CONFLUENT_KAFKA, SARAMA
from fixtures.cache import ROOM, Cache
from fixtures.cluster import running


@pytest.mark.parametrize("change, count", [("restart", 3), ("move_by_election", 6), ("move_by_reassignment", 6), ("drain", 6)])
def test_planned_change(change: str, count: int, cache: Cache, binary: str, directory: pathlib.Path) -> None:
    programs = {
        "sarama": [str(cache.go("handover", None, SARAMA[-1]))],
        "librdkafka": [str(cache.python([f"confluent-kafka=={CONFLUENT_KAFKA}"])), str(ROOM / "clients/python/handover.py")],
    }
    cluster = handover.Cluster(binary, directory)
    with running(cluster.nodes):
        assert handover.check(cluster, programs, getattr(cluster, change), count)
