"""Tiered topics work on three nodes with each store, and through an outage. Apache Kafka and Kalda share one tier."""
import contextlib
import pathlib

import pytest

from checks import mixed, tiered
from checks.backups import Scene
from checks.checks import KAFKA_TOOLS
from checks.outage import Outage
from fixtures.cache import Cache
from fixtures.object_stores import SERVERS, Store
from plugins.cases import first_in_gate, take_steps

OUTAGE_SECONDS = 60
COMPRESSED = [
    "rsm.config.compression.enabled=true",
    "rsm.config.key.prefix=a/b-",
    "rsm.config.custom.metadata.fields.include=REMOTE_SIZE,OBJECT_PREFIX,OBJECT_KEY",
]


@pytest.mark.parametrize("store", first_in_gate(SERVERS), indirect=True)
def test_three_nodes(pytestconfig: pytest.Config, store: Store, nodes: mixed.Cluster, scene: Scene) -> None:
    megabytes = pytestconfig.option.megabytes or 60
    take_steps(tiered.ThreeNodes(nodes, scene.directory, scene.cache.program("kcat"), store, megabytes).checks())


@pytest.mark.full
def test_outage(store: Store, nodes: mixed.Cluster, scene: Scene, stack: contextlib.ExitStack) -> None:
    take_steps(Outage(nodes, scene.directory, scene.cache.program("kcat"), store, stack, OUTAGE_SECONDS).checks())


@pytest.mark.full
def test_local_tiered_storage_of_kafka(nodes: mixed.Cluster, cache: Cache, directory: pathlib.Path) -> None:
    artifacts = [f"{module}:{KAFKA_TOOLS}" for module in ("kafka_2.13", "kafka-tools")]
    for module in ("kafka-storage", "kafka-clients"):
        artifacts += [f"{module}:{KAFKA_TOOLS}:{kind}" for kind in ("test", "test-fixtures")]
    nodes.jars = cache.jars(f"kafka-tiered-{KAFKA_TOOLS}", [f"org.apache.kafka:{it}" for it in artifacts])
    settings = [f"remote.log.storage.manager.class.name={tiered.FILES}", "rsm.config.dir={tier}"]
    take_steps(tiered.ThereAndBack(nodes, directory, cache.program("kcat"), settings).checks())


@pytest.mark.full
@pytest.mark.skipif("not config.option.aiven_plugin", reason="needs --aiven-plugin, which is built by hand")
@pytest.mark.parametrize("more", [[], COMPRESSED], ids=["plain", "compressed"])
def test_plugin_of_aiven(more: list[str], pytestconfig: pytest.Config, nodes: mixed.Cluster, scene: Scene) -> None:
    settings = [
        f"remote.log.storage.manager.class.name={tiered.PLUGIN}",
        f"remote.log.storage.manager.class.path={pytestconfig.option.aiven_plugin}/*",
        "rsm.config.storage.backend.class=io.aiven.kafka.tieredstorage.storage.filesystem.FileSystemStorage",
        "rsm.config.storage.root={tier}",
        "rsm.config.chunk.size=200000",
    ]
    take_steps(tiered.ThereAndBack(nodes, scene.directory, scene.cache.program("kcat"), settings + more).checks())
