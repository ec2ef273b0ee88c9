"""The table of the kinds of topics: how each is made, where a session writes, and what its readers must see."""
import concurrent.futures
import dataclasses
import itertools
import json
import re
import urllib.request
from collections.abc import Callable, Iterator

from fixtures.check import expect
from fixtures.cluster import Node

from ..backups import Scene, until

PARTITIONS = 2
# The backlog has longer pauses between its timestamps, and each begins a segment.
SEGMENT_MS = 60_000


@dataclasses.dataclass
class Record:
    """`offset` is None while no client has told it. Records keep their order in the partition that they were `written_to`."""

    partition: int
    offset: int | None
    time: int
    key: str
    value: str | None
    written_to: int = dataclasses.field(default=-1, compare=False, repr=False)


@dataclasses.dataclass(frozen=True)
class Site:
    """Sessions read in `home`. Mirrors and backups come from `origin`."""

    scene: Scene
    home: Node
    origin: Node
    metrics: str

    def tool(self, node: Node, tool: str, *arguments: object) -> str:
        return str(self.scene.kalda(tool, [node], *arguments).stdout)

    def create(self, node: Node, name: str, *settings: str, partitions: int | None = None) -> None:
        shape = ["--partitions", partitions] if partitions else []
        self.tool(node, "topics", "--create", "--topic", name, *shape, *(f"--config={it}" for it in settings))

    def scanned_bytes(self, view: str) -> float:
        with urllib.request.urlopen(f"http://{self.metrics}/metrics", timeout=60) as response:
            page = response.read().decode()
        return sum(float(it) for it in re.findall(rf'^kalda_view_scanned_bytes_total{{topic="{view}"}} (\S+)$', page, re.M))


class Topic:
    """The topic of one session. `records` has the committed records that its readers must get."""

    def __init__(self, kind: Kind, name: str, site: Site) -> None:
        self.name, self.partitions = name, kind.partitions
        self.records: list[Record] = []
        self.written_at = self.read_at = site.origin if kind.is_from_origin else site.home
        stored = f"{name}-source" if kind.view else name
        site.create(self.written_at, stored, f"segment.ms={SEGMENT_MS}", *kind.settings, partitions=kind.partitions)
        if kind.view:
            terms = [f"view.filter=key^={kind.prefix}"] if kind.prefix else []
            site.create(self.written_at, name, f"view.source={stored}", *terms)
        names = [stored, name] if kind.view and not kind.prefix else [stored]
        self.names = [itertools.cycle(names) for _ in range(kind.partitions)]

    def next_name(self, partition: int) -> str:
        """The producer of an alias uses both names in turn."""
        return next(self.names[partition])

    def before(self, time: int) -> Iterator[Record]:
        """The records that a seek to this time skips."""
        for index in range(self.partitions):
            log = sorted((it for it in self.records if it.partition == index), key=lambda it: it.offset or 0)
            yield from itertools.takewhile(lambda it: it.time < time, log)


# What the operator does to all topics of a kind.
Operation = Callable[[Site, list[Topic]], None]


@dataclasses.dataclass(frozen=True)
class Kind:
    """With `view`, sessions read a view: an alias, or with `prefix` one that shows the keys that begin so.

    `prepare` runs when the backlog is written, and `release` before consumers commit in transactions.
    """

    name: str
    settings: tuple[str, ...] = ()
    partitions: int = PARTITIONS
    view: bool = False
    prefix: str = ""
    is_from_origin: bool = False
    prepare: Operation | None = None
    release: Operation | None = None


def chosen(topics: list[Topic]) -> list[str]:
    return [f"--topic={topic.name}" for topic in topics]


def compact(site: Site, topics: list[Topic]) -> None:
    """The last value of each key stays, also a tombstone. The active segments have only new keys."""
    for topic in topics:
        site.tool(site.home, "configs", "--alter", "--topic", topic.name, "--add-config", "min.compaction.lag.ms=0")
        last = {record.key: record for record in topic.records}
        topic.records = [record for record in topic.records if last[record.key] is record]

    def is_clean(topic: Topic) -> bool:
        return len(site.scene.read(site.home.bootstrap, topic.name, "%o\n")) <= len(topic.records)

    until("compaction", lambda: all(map(is_clean, topics)))


def await_tier(site: Site, topics: list[Topic]) -> None:
    """The disk keeps at most the last record of each partition, which is alone in the active segment."""
    def is_tiered(topic: Topic) -> bool:
        lines = site.tool(site.home, "get-offsets", "--topic", topic.name, "--time", "earliest-local").split()
        local = {int(index): int(offset) for _, index, offset in (line.split(":") for line in lines)}
        return all(local.get(record.partition, -1) >= (record.offset or 0) for record in topic.records)

    until("backlog that is only in the store", lambda: all(map(is_tiered, topics)))


def expect_stored(site: Site, topics: list[Topic]) -> None:
    listed = json.loads(site.tool(site.home, "diskless", "list", "--json"))["topics"]
    stored = {it["topic"] for it in listed if it["storedSize"] > 0}
    expect(all(topic.name in stored for topic in topics), f"a topic has no records in the store: {listed}")


def mirror(site: Site, topics: list[Topic]) -> None:
    site.tool(site.home, "mirror", "start", "--source", site.origin.bootstrap, *chosen(topics))
    groups = [f"--group={topic.name}-old" for topic in topics]
    site.tool(site.home, "mirror", "switch", *groups, "--quiet-time", "1s", "--timeout", "1m")
    for topic in topics:
        topic.read_at = site.home


def switch(site: Site, topics: list[Topic]) -> None:
    site.tool(site.home, "mirror", "switch", *chosen(topics), "--quiet-time", "1s", "--timeout", "1m")
    for topic in topics:
        topic.written_at = site.home


def shrink(site: Site, topics: list[Topic]) -> None:
    """Two old partitions go into each new one, where their records get new offsets."""
    def shrink_one(topic: Topic) -> None:
        site.tool(site.home, "topic", "shrink", topic.name, "--partitions", PARTITIONS)
        topic.partitions = PARTITIONS
        for record in topic.records:
            record.partition, record.offset = record.partition % PARTITIONS, None

    # Each shrink watches the stopped group for six seconds.
    with concurrent.futures.ThreadPoolExecutor(len(topics)) as pool:
        list(pool.map(shrink_one, topics))


def restore(site: Site, topics: list[Topic]) -> None:
    place = f"file://{site.scene.folder('backups')}"
    site.tool(site.origin, "backup", "--to", place, *chosen(topics))
    site.tool(site.home, "restore", "--from", place)
    for topic in topics:
        topic.written_at = topic.read_at = site.home


KINDS = [
    Kind("plain"),
    # The lag keeps the cleaner away until the backlog is whole.
    Kind("compacted", ("cleanup.policy=compact", "min.cleanable.dirty.ratio=0", "min.compaction.lag.ms=864000000"),
         prepare=compact),
    Kind("tiered", ("remote.storage.enable=true", "local.retention.bytes=1"), prepare=await_tier),
    Kind("diskless", ("diskless.enable=true",), prepare=expect_stored),
    Kind("alias", view=True),
    Kind("filtered", view=True, prefix="eu-"),
    Kind("mirrored", is_from_origin=True, prepare=mirror, release=switch),
    Kind("shrunk", partitions=2 * PARTITIONS, prepare=shrink),
    Kind("restored", is_from_origin=True, prepare=restore),
]
