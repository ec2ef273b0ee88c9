"""Planned changes of leader lose no record with acks=1."""
import pathlib

import pytest

from checks import handover
from checks.checks import CONFLUENT_KAFKA, SARAMA
from fixtures.cache import ROOM, Cache
from fixtures.cluster import running
from plugins.cases import first_in_gate

COUNTS = {"restart": 3, "move_by_election": 6, "move_by_reassignment": 6, "drain": 6}


@pytest.mark.parametrize("change", first_in_gate(COUNTS))
def test_planned_change(change: str, cache: Cache, binary: str, directory: pathlib.Path) -> None:
    programs = {
        "sarama": [str(cache.go("handover", None, SARAMA[-1]))],
        "librdkafka": [str(cache.python([f"confluent-kafka=={CONFLUENT_KAFKA}"])), str(ROOM / "clients/python/handover.py")],
    }
    cluster = handover.Cluster(binary, directory)
    with running(cluster.nodes):
        assert handover.check(cluster, programs, getattr(cluster, change), COUNTS[change])
