"""Backups and mirrors of an Apache Kafka that lists no transactions, and has messages from before 0.11."""
import pytest

from checks.backups import Scene, servers, until
from checks.mirrors import apache

TOPICS = {
    "v0": ["message.format.version=0.9.0"],
    "v1": ["message.format.version=0.10.2"],
    "appended": ["message.format.version=0.10.2", "message.timestamp.type=LogAppendTime"],
}


@pytest.mark.full
def test_old_messages_keep_their_offsets_and_times(scene: Scene) -> None:
    url = f"file://{scene.folder('backups')}"
    with apache(scene, "2.8.2") as source, scene.nodes("restored", 1) as restored, scene.nodes("mirrored", 1) as mirrored:
        for topic, settings in TOPICS.items():
            scene.kalda("topics", source, "--create", "--topic", topic, *(f"--config={it}" for it in settings))
            for codec in ["none", "gzip", "snappy", "lz4"]:
                lines = "".join(f"{codec}-{number}:{'v' * 200}\n" for number in range(20))
                scene.kcat(servers(source), "-P", "-t", topic, "-K", ":", "-z", codec, stdin=lines)
            scene.kalda("configs", source, "--alter", "--topic", topic, "--delete-config", "message.format.version")
            scene.kcat(servers(source), "-P", "-t", topic, stdin="new\n")
        assert "does not list its transactions" in scene.kalda("backup", source, "--to", url).stderr
        scene.kalda("restore", restored, "--from", url)
        scene.kalda("mirror", mirrored, "start", "--source", servers(source))
        until("equal mirror", lambda: scene.kalda("mirror", mirrored, "verify", check=False).returncode == 0)
        scene.kalda("mirror", mirrored, "switch", "--all", "--quiet-time", "3s")
        for topic in TOPICS:
            # librdkafka shows no timestamp in different ways.
            shape = "%o %k %s\n" if topic == "v0" else "%o %T %k %s\n"
            original, *copies = (scene.read(servers(it), topic, shape) for it in (source, restored, mirrored))
            assert len(original) == 81 and copies == [original, original]
