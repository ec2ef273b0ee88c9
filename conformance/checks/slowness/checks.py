"""Each check lets one kind of trouble meet producers of both clients. Latencies are printed, and not checked."""
import contextlib
import signal
import time
import urllib.request
from collections.abc import Iterator

from fixtures.check import expect
from fixtures.processes import call, until

from .rig import BROKERS, Cluster, Load, Producer

Programs = dict[str, list[str]]
WEEK_SECONDS = 7 * 86400


@contextlib.contextmanager
def producing(cluster: Cluster, programs: Programs, loads: list[Load]) -> Iterator[list[Producer]]:
    with contextlib.ExitStack() as stack:
        producers = [Producer(stack, cluster, client, program, load) for client, program in programs.items() for load in loads]
        until("all producers write", lambda: all(len(it.records()) > 5 * it.load.rate for it in producers))
        yield producers
        for producer in producers:
            producer.stop()
    for producer in producers:
        producer.check()


def topics(cluster: Cluster, name: str) -> list[Load]:
    loads = [Load(f"{name}{number}", 12, acks) for number, acks in enumerate(["1", "all"])]
    for load in loads:
        cluster.create(load.topic, load.partitions)
    cluster.settle()
    return loads


def window(seconds: float) -> tuple[float, float]:
    begin = time.time()
    time.sleep(seconds)
    return begin, time.time()


def compare(producers: list[Producer], usual: tuple[float, float], troubled: tuple[float, float]) -> None:
    for producer in producers:
        print(f"    {producer.name}: {producer.latency(*troubled)} (usually {producer.latency(*usual)})")


def victim(cluster: Cluster) -> int:
    """A broker, if possible the one with the active controller."""
    return min(cluster.controller(), max(BROKERS))


def rolls(cluster: Cluster, programs: Programs) -> None:
    """500 partitions roll their segments together, and a sync takes 5 ms."""
    cluster.create("rolling", 500)
    cluster.settle()
    rolled, before = time.time() + 65, cluster.logged("is fenced|leaves the ISRs|is slow")
    # A segment rolls a week after the timestamp of its first record.
    first = f"""from confluent_kafka import Producer
producer = Producer({{"bootstrap.servers": "{cluster.bootstrap}"}})
for index in range(500):
    producer.produce("rolling", partition=index, timestamp={int((rolled - WEEK_SECONDS) * 1000)})
assert not producer.flush(30)"""
    call(programs["librdkafka"][0], "-c", first)
    for disk in cluster.disks.values():
        disk.set_latency(5)
    with producing(cluster, programs, [Load("rolling", 500, acks, rate=250) for acks in ["1", "all"]]) as producers:
        window(max(rolled + 25 - time.time(), 5))
    for disk in cluster.disks.values():
        disk.set_latency(1)
    compare(producers, (rolled - 46, rolled - 1), (rolled - 20, rolled + 25))
    until("all have rolled", lambda: len(list(cluster.disks[1].path.glob("data/rolling-*/*.log"))) == 1000)
    verdicts = cluster.logged("is fenced|leaves the ISRs|is slow")
    expect(verdicts == before, "\n".join(verdicts))


def pauses(cluster: Cluster, programs: Programs) -> None:
    """Leaders pause with SIGSTOP and with a frozen file system, in both modes of durability."""
    cluster.create("relaxed", 12, "flush.ms=60000")
    with producing(cluster, programs, [*topics(cluster, "paused"), Load("relaxed", 12, "1")]):
        for seconds, broker in [(5, victim(cluster)), (3, 1), (2, 2)]:
            cluster.processes[broker].send_signal(signal.SIGSTOP)
            window(seconds)
            cluster.processes[broker].send_signal(signal.SIGCONT)
            cluster.settle()
            window(1)
        path = cluster.disks[victim(cluster)].path
        call("fsfreeze", "--freeze", path)
        try:
            window(5)
        finally:
            call("fsfreeze", "--unfreeze", path)
        window(3)


def slow_disk(cluster: Cluster, programs: Programs) -> None:
    """One disk needs 100 ms for a write. The cluster works around it, and the tools name it."""
    with producing(cluster, programs, topics(cluster, "slow")) as producers:
        usual, sick = window(10), victim(cluster)
        cluster.disks[sick].set_latency(100)
        window(5)
        troubled, path = window(10), str(cluster.disks[sick].path / "data")
        until("the node logs the directory", lambda: bool(cluster.logged(f"{path} is slow")))
        for command in [["cluster", "health"], ["doctor"]]:
            result = cluster.kalda(*command)
            expect(result.returncode != 0 and f"{path} on node {sick}" in result.stdout, result.stdout)
        with urllib.request.urlopen(f"http://127.0.0.1:{cluster.metrics[sick]}/metrics") as page:
            expect(f'kalda_log_dir_slow{{path="{path}"}} 1' in page.read().decode(), "the metric is not 1")
        expect(f"Leader: {sick}" not in cluster.kalda("topics", "--describe").stdout, "the slow disk still leads")
        # With separate controllers, this is another node.
        slow = sick if cluster.controller() in BROKERS else cluster.controller()
        cluster.disks[slow].set_latency(100)
        until("the controller has resigned", lambda: cluster.controller() != slow, 30)
        for disk in cluster.disks.values():
            disk.set_latency(1)
    compare(producers, usual, troubled)


def hanging_disk(cluster: Cluster, programs: Programs) -> None:
    """One disk hangs for 20 seconds."""
    with producing(cluster, programs, topics(cluster, "hanging")) as producers:
        usual, sick = window(5), victim(cluster)
        cluster.disks[sick].set_latency(20_000)
        window(5)
        troubled = window(10)
        cluster.disks[sick].set_latency(1)
        expect(cluster.logged(f"^{sick} .*a sync has not ended"), "the node does not name its disk")
    compare(producers, usual, troubled)


def saturated(cluster: Cluster, programs: Programs, minutes: float) -> None:
    """1,000 partitions roll, expire and are compacted on equally slow, saturated disks. No leader moves."""
    policies = {"expiring": "delete", "compacted": "compact,delete"}
    for topic, policy in policies.items():
        cluster.create(topic, 500, f"cleanup.policy={policy}", "segment.ms=60000", "retention.ms=120000")
    cluster.settle()
    for disk in cluster.disks.values():
        disk.set_latency(20)
    with contextlib.ExitStack() as stack:
        loads = [Load(topic, 500, acks, rate=200, size=8000) for topic, acks in zip(policies, ["1", "all"], strict=True)]
        producers = [Producer(stack, cluster, "librdkafka", programs["librdkafka"], load) for load in loads]
        whole = window(minutes * 60)
        for producer in producers:
            print(f"    {producer.name}: {len(producer.records())} records, {producer.latency(*whole)}")
        offered = sum(load.rate for load in loads) * minutes * 60
        expect(sum(len(it.records()) for it in producers) < 0.9 * offered, "the disks have kept up, so they were not saturated")
    verdicts = cluster.logged("is fenced|leaves the ISRs|far longer than")
    expect(not verdicts, "\n".join(verdicts))
    checkpoints = [it for topic in policies for it in cluster.disks[1].path.glob(f"data/{topic}-*/leader-epoch-checkpoint")]
    moved = [it.parent.name for it in checkpoints if it.read_text().split()[-2] != "0"]
    expect(len(checkpoints) == 1000 and not moved, f"{len(moved)} of {len(checkpoints)} partitions have had another leader")
    print(f"    {len(cluster.logged('deleted segment'))} segments expired, {len(cluster.logged(' compacted '))} compactions")
