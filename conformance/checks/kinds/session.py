"""What a client does with its topic, and what it must get. The keys begin with "eu-" or "us-"; a filter shows the first."""
import dataclasses
import itertools
import re
import time
from collections.abc import Callable, Iterable

from fixtures.check import CLIENT_SECONDS_MAX, expect

from .clients import Client, Program
from .topics import SEGMENT_MS, Kind, Record, Site, Topic

# librdkafka gives up after about ten responses that it takes for cut batches.
FETCHES_WITHOUT_MATCH = 20
# Twelve keys of each region, so that a key stays in its partition with two and with four of them.
BACKLOG_KEYS = [f"{region}-{number}" for number in range(12) for region in ("eu", "us")]


class Session:
    def __init__(self, client: Client, program: Program, kind: Kind, site: Site) -> None:
        self.client, self.program, self.kind, self.site = client, program, kind, site
        self.name = f"{kind.name}-{client.name}"
        # Markers get the broker's time, and a seek finds them too. So the records are ahead, within the allowed hour.
        self.clock = int(time.time() * 1000) + 20 * 60_000
        self.numbers = itertools.count(100)
        # The consumer must yet get the records of the topic whose times are not in `seen`. No two have the same time.
        self.seen: set[int] = set()
        self.last_read: dict[int, int] = {}
        self.last_written: dict[int, int] = {}
        self.is_restarting = False

    def fill(self) -> None:
        """Writes the backlog. The group "old" reads its first part."""
        self.topic = Topic(self.kind, self.name, self.site)
        self.open_producer()
        self.write(BACKLOG_KEYS)
        self.pause()
        self.write(BACKLOG_KEYS[:16])
        self.join("old")
        self.read()
        self.call("commit")
        self.call("leave")
        self.open_producer(self.name)
        for outcome, keys in ("commit", BACKLOG_KEYS[4:12]), ("abort", BACKLOG_KEYS), ("commit", BACKLOG_KEYS[8:16]):
            self.pause()
            self.transact(outcome, keys)
        self.open_producer()
        self.write(BACKLOG_KEYS[:4], is_tombstone=True)
        self.write(BACKLOG_KEYS[10:20])
        self.pause()
        self.write(self.new_keys("eu", self.topic.partitions))
        self.call("close")
        # A shrink changes the partitions and the offsets.
        self.last_written.clear()

    def continue_old_group(self) -> None:
        self.join("old")
        self.read()
        self.call("leave")

    def read_backlog(self) -> None:
        self.seen.clear()
        self.join("new")
        self.read()

    def follow(self) -> None:
        self.open_producer()
        self.trickle(self.new_keys("eu", 4))
        self.trickle(self.new_keys("us", FETCHES_WITHOUT_MATCH * self.topic.partitions)[::self.topic.partitions])
        self.trickle(self.new_keys("eu", 2), is_tombstone=True)
        self.trickle(self.new_keys("eu", 2))

    def seek(self) -> None:
        """Goes to a live record, into a batch, between two segments, and before the first record."""
        times = sorted(record.time for record in self.topic.records)
        after_pause = next(later for earlier, later in itertools.pairwise(times) if later - earlier > SEGMENT_MS)
        for target in times[-4], times[2], after_pause - SEGMENT_MS, times[0] - 1:
            self.call("seek", target, *range(self.topic.partitions))
            self.last_read.clear()
            self.seen = {record.time for record in self.topic.before(target)}
            self.read()

    def hand_over(self) -> None:
        """A consumer commits in the middle of a batch, and another one continues."""
        self.write(self.mixed_keys(12))
        self.read(3)
        self.call("commit")
        self.call("leave")
        self.join("new")
        self.read()
        self.call("commit")

    def stay(self, is_over: Callable[[], bool]) -> None:
        """Polls while the broker stops or starts."""
        self.is_restarting = True
        self.poll()
        while not is_over():
            self.poll()

    def resume(self) -> None:
        """The producer and the consumer are those from before the restart."""
        self.trickle(self.new_keys("eu", 4))
        self.call("commit")
        # A client may notice a closed connection only now. It has reported all errors when it has left.
        self.call("leave")
        self.is_restarting = False

    def use_transactions(self) -> None:
        self.join("new")
        self.open_producer(self.name)
        for outcome in "commit", "abort", "commit", "abort", "abort", "commit":
            self.transact(outcome, self.mixed_keys(4))
            self.read()
        self.call("commit")
        self.call("leave")
        self.call("close")

    def commit_in_transactions(self) -> None:
        """The next consumer gets the input of an aborted transaction again, and only the output of a committed one."""
        self.open_producer()
        self.write(self.mixed_keys(4))
        for outcome in "abort", "commit":
            before = set(self.seen)
            self.join("new", self.name)
            self.read()
            self.transact(outcome, self.mixed_keys(4))
            self.call("leave")
            if outcome == "abort":
                self.seen = before
        self.join("new")
        self.read()
        self.call("leave")
        self.call("close")

    def call(self, *words: object) -> list[str]:
        result, errors = self.program.call(self.name, [str(word) for word in words])
        if self.is_restarting and self.client.disconnected:
            errors = [error for error in errors if not re.fullmatch(self.client.disconnected, error)]
        expect(not errors, "\n".join(f"the client reports: {error}" for error in dict.fromkeys(errors)))
        return result

    def open_producer(self, *transactional_id: str) -> None:
        self.call("producer", self.topic.written_at.bootstrap, *transactional_id)

    def join(self, group: str, *transactional_id: str) -> None:
        self.last_read.clear()
        self.call("consumer", self.topic.read_at.bootstrap, f"{self.name}-{group}", self.name, *transactional_id)

    def pause(self) -> None:
        self.clock += 2 * SEGMENT_MS

    def new_keys(self, region: str, count: int) -> list[str]:
        return [f"{region}-{number}" for number in itertools.islice(self.numbers, count)]

    def mixed_keys(self, count: int) -> list[str]:
        """Each partition gets shown keys between hidden ones."""
        return self.new_keys("us", 2) + self.new_keys("eu", count) + self.new_keys("us", 2)

    def send(self, keys: Iterable[str], is_tombstone: bool = False) -> list[Record]:
        """Returns the records that the topic shows if they count, in the order of their offsets."""
        sent: list[tuple[str, Record]] = []
        for key in keys:
            self.clock += 1
            partition = int(key.split("-")[1]) % self.topic.partitions
            record = Record(partition, None, self.clock, key, None if is_tombstone else f"{key}@{self.clock}", partition)
            sent.append((self.topic.next_name(partition), record))
        words = [word for name, it in sent for word in (name, it.partition, it.time, it.key, it.value or "-")]
        offsets = [int(offset) for offset in self.call("send", *words)]
        times: dict[tuple[str, int], int] = {}
        records = []
        for offset, (name, record) in sorted(zip(offsets, sent, strict=True), key=lambda pair: pair[0]):
            record.offset = offset
            expect(offset > self.last_written.get(record.partition, -1), f"{record} to {name} has an earlier record's offset")
            expect(record.time > times.get((name, record.partition), 0), f"{record} to {name} is stored behind a later record")
            self.last_written[record.partition], times[name, record.partition] = offset, record.time
            records.append(record)
        return [record for record in records if record.key.startswith(self.kind.prefix)]

    def write(self, keys: Iterable[str], is_tombstone: bool = False) -> None:
        self.topic.records += self.send(keys, is_tombstone)

    def transact(self, outcome: str, keys: Iterable[str]) -> None:
        self.call("begin")
        records = self.send(keys)
        self.call("end", outcome)
        if outcome == "commit":
            self.topic.records += records

    def trickle(self, keys: Iterable[str], is_tombstone: bool = False) -> None:
        """Each record comes in a fetch of its own."""
        for key in keys:
            if key.startswith(self.kind.prefix):
                self.write([key], is_tombstone)
                self.read()
            else:
                self.write_hidden(key)

    def write_hidden(self, key: str) -> None:
        """Not every client tells its position, so the broker tells when it has filtered the record."""
        before = self.site.scanned_bytes(self.name)
        self.write([key])
        self.poll_until(lambda: self.site.scanned_bytes(self.name) > before, lambda: f"no fetch of {key}")

    def missing(self) -> list[Record]:
        return [record for record in self.topic.records if record.time not in self.seen]

    def read(self, count: int | None = None) -> None:
        """Reads so many records, or all."""
        left = 0 if count is None else len(self.missing()) - count
        self.poll_until(lambda: len(self.missing()) <= left, lambda: f"{len(self.missing())} records lack: {self.missing()[:2]}")

    def poll_until(self, holds: Callable[[], bool], otherwise: Callable[[], str]) -> None:
        deadline = time.monotonic() + CLIENT_SECONDS_MAX
        self.poll()
        while not holds():
            expect(time.monotonic() < deadline, f"after {CLIENT_SECONDS_MAX} s: {otherwise()}")
            self.poll()

    def poll(self) -> None:
        if not (words := self.call("poll")):
            return
        partition, offset, timestamp = map(int, words[:3])
        got = Record(partition, offset, timestamp, words[3], None if words[4] == "-" else words[4])
        written_to = next((record.written_to for record in self.topic.records if record.time == timestamp), partition)
        wanted = next((record for record in self.missing() if record.written_to == written_to), None)
        if wanted and wanted.offset is None and got == dataclasses.replace(wanted, offset=offset):
            wanted.offset = offset
        expect(got == wanted, f"got {got}\nwanted {wanted or 'no record'}")
        expect(offset > self.last_read.get(partition, -1), f"{got} follows offset {self.last_read.get(partition)}")
        self.last_read[partition] = offset
        self.seen.add(timestamp)
