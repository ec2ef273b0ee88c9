"""The CPU time of a mirror, of a follower and of MirrorMaker 2, which copy the same records at the same time."""
import os
import pathlib
import random
import subprocess

from fixtures.check import expect

from .backups import servers, sizes, until
from .checks import KAFKA_CONNECT
from .connect import ARTIFACTS

FOLLOWER_RATIO_MAX = 1.3
MIRROR_MAKER_RATIO_MAX = 0.25
PARTITIONS = 6
CHUNK_RECORDS = 100_000
# The kernel reports CPU time in steps of 10 ms, and a follower needs only about ten of them for one compressed chunk.
CHUNKS_MIN = 5


def cpu_seconds(process):
    fields = pathlib.Path(f"/proc/{process.pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def mirror_maker(scene, source, target):
    jars = scene.cache.jars(f"kafka-connect-{KAFKA_CONNECT}", [f"org.apache.kafka:{artifact}:{KAFKA_CONNECT}" for artifact in ARTIFACTS])
    factors = ["", "checkpoints.topic.", "heartbeats.topic.", "offset-syncs.topic.", "offset.storage.", "status.storage.", "config.storage."]
    settings = ["clusters=a,b", f"a.bootstrap.servers={servers(source)}", f"b.bootstrap.servers={servers(target)}", "a->b.enabled=true", "a->b.topics=t", "emit.heartbeats.enabled=false"]
    settings += ["offset-syncs.topic.location=target", "b.producer.batch.size=262144", *(f"{prefix}replication.factor=1" for prefix in factors)]
    (scene.directory / "mm2.properties").write_text("\n".join(settings))
    java = ["java", "-Xmx1g", f"-Dlog4j2.configurationFile={jars / 'tools.properties'}", "-cp", f"{jars / 'jars'}/*"]
    return subprocess.Popen([*java, "org.apache.kafka.connect.mirror.MirrorMaker", scene.directory / "mm2.properties"], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)


def measure(scene):
    """Needs a release build. The first round warms up the Java virtual machine, and does not count."""
    words = [os.urandom(4).hex() for _ in range(300)]
    (scene.directory / "records").write_text("".join(" ".join(random.choices(words, k=111)) + "\n" for _ in range(CHUNK_RECORDS)))
    missed, written = [], 0
    with scene.nodes("source", 2) as source, scene.nodes("mirror", 1) as mirror, scene.nodes("other", 1) as other:
        scene.kalda("topics", source, "--create", "--topic", "t", "--replica-assignment", ",".join(["1:2"] * PARTITIONS))
        scene.kalda("mirror", mirror, "start", "--source", servers(source))
        with mirror_maker(scene, source, other) as maker:
            try:
                processes = [mirror[0].process, source[1].process, maker, other[0].process]
                for number, codec in enumerate(["none", "none", "lz4"]):
                    before, chunks = [cpu_seconds(it) for it in processes], max(CHUNKS_MIN, scene.megabytes // 100)
                    for _ in range(chunks):
                        scene.kcat(servers(source), "-P", "-t", "t", "-z", codec, "-X", "linger.ms=20", "-X", "enable.idempotence=true", "-l", scene.directory / "records")
                        written += CHUNK_RECORDS
                        until("copies", lambda: sizes(scene, mirror, "t") == written and sizes(scene, other, "a.t") >= written)
                    own, follower, making, its_target = (cpu_seconds(it) - was for it, was in zip(processes, before))
                    if number > 0:
                        ratios = own / follower, own / (making + its_target)
                        print(f"    {chunks * 100} MB, compression {codec}: mirror {own:.2f} s, follower {follower:.2f} s, MirrorMaker {making:.2f} s and its broker {its_target:.2f} s; ratios {ratios[0]:.2f} and {ratios[1]:.2f}")
                        missed += [codec] * (ratios[0] > FOLLOWER_RATIO_MAX or ratios[1] > MIRROR_MAKER_RATIO_MAX)
            finally:
                maker.kill()
    expect(not missed, f"the goals of {FOLLOWER_RATIO_MAX} and {MIRROR_MAKER_RATIO_MAX} are missed with compression {missed}")
