"""The leader of a partition is frozen while a foreign producer writes to it. Each record must be stored once.

The pauses are printed, and not checked: they depend on the machine.
"""
import concurrent.futures
import os
import signal
import time

from fixtures.cache import Cache
from fixtures.check import expect
from fixtures.cluster import running

from ..handover import Cluster
from ..kinds import clients

# The settings with which each client leaves a silent leader soonest.
QUICK = {
    "java": "request.timeout.ms=2000 metadata.max.age.ms=1000 reconnect.backoff.ms=500 retry.backoff.max.ms=100",
    "librdkafka": "request.timeout.ms=2000 socket.timeout.ms=2000 topic.metadata.refresh.interval.ms=1000",
    "franz-go": "ProduceRequestTimeout=1s RequestTimeoutOverhead=1s MetadataMinAge=250ms",
}
# The leader returns after this time, because some clients wait for minutes.
FROZEN_SECONDS_MAX = 45


def pause(cluster: Cluster, program: clients.Program, topic: str, leader: int) -> str:
    """The time from SIGSTOP until the next record is acknowledged."""
    replicas = ":".join(str((leader + at) % 3 + 1) for at in range(3))
    cluster.kalda("topics", "--create", "--topic", topic, "--replica-assignment", replicas)
    program.call(topic, ["producer", cluster.nodes[(leader + 1) % 3].bootstrap])

    def send(number: int) -> None:
        program.call(topic, ["send", topic, "0", str(int(time.time() * 1000)), "key", str(number)])

    send(0)
    process = cluster.nodes[leader].process
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        process.send_signal(signal.SIGSTOP)
        begun, sent = time.monotonic(), pool.submit(send, 1)
        done, _ = concurrent.futures.wait([sent], FROZEN_SECONDS_MAX)
        seconds = time.monotonic() - begun
        process.send_signal(signal.SIGCONT)
        sent.result()
    send(2)
    program.call(topic, ["close"])
    stored = cluster.stored(topic)
    expect(stored == {0: 1, 1: 1, 2: 1}, f"{topic} has {stored}")
    return f"{seconds:.1f}" if done else f"over {FROZEN_SECONDS_MAX}"


def check(cache: Cache, cluster: Cluster, client: clients.Client, settings: str) -> None:
    os.environ["PRODUCER_SETTINGS"] = settings
    with running(cluster.nodes), clients.running(client, cache, cluster.directory) as program:
        pauses = [pause(cluster, program, f"frozen-{leader}", leader) for leader in range(3 if settings else 1)]
    print(f"{client.name} {client.version}, {settings or 'defaults'}: {', '.join(pauses)} s")
