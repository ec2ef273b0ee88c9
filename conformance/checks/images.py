"""Programs that start Kafka in a container, with the image of Kalda: only its name is changed."""
import os
import shutil
import subprocess

from fixtures.cache import ROOM, contents, install
from fixtures.check import Check, Failed, Full, expect, full

from . import checks, compose, cramped, replaced, strimzi
from .containers import Client
from .kcat_client import kcat

JAVA = "2.0.5"
GO = "0.45.0"
NODE = "12.2.0"
RUST = "0.16.0"
# The newest release does not name one of its dependencies.
PYTHON = ["testcontainers==4.16.0", "packaging==26.4", f"confluent-kafka=={checks.CONFLUENT_KAFKA}"]
JAVA_CLASSES = ["KafkaContainer", "ConfluentKafkaContainer", "containers.KafkaContainer", "containers.KafkaContainer withKraft", "RedpandaContainer"]
PYTHON_CLASSES = ["KafkaContainer with_kraft", "KafkaContainer", "RedpandaContainer"]

# Podman opens a copied file to other users only after the copy, so a container can start too early.
TOO_EARLY = "Permission denied"


class Scene:
    """The image, Podman, and how programs reach it."""

    def __init__(self, cache, engine, image, variables):
        self.cache, self.engine, self.image, self.variables = cache, engine, image, variables


def all_checks(scene):
    for name in JAVA_CLASSES:
        yield Check(f"testcontainers-java {JAVA}", name, Full(again(java, scene, name)))
    for name in ("kafka", "redpanda"):
        yield Check(f"testcontainers-go {GO}", f"{name}.Run", Full(again(go, scene, name)))
    for name in PYTHON_CLASSES:
        yield Check(PYTHON[0].replace("==", "-python "), name, again(python, scene, name))
    yield Check(f"testcontainers-node {NODE}", "KafkaContainer", Full(again(node, scene, None)))
    yield Check(f"testcontainers-rust {RUST}", "kafka::apache::Kafka", Full(again(rust, scene, None)))
    for name in compose.FILES:
        yield Check("compose file", name, Full(compose.serves(scene.engine, scene.image, name)))
    yield from replaced.checks(scene.engine, scene.image)
    yield from full(cramped.checks(scene.engine, scene.image))
    yield Check("strimzi 1.2", "a node with its Secrets, probes and agent", Full(strimzi.serves(scene.engine, scene.image)))
    yield Check("strimzi 1.2", "a controller", Full(strimzi.controls(scene.engine, scene.image)))


def again(work, scene, name):
    def check(rig):
        for last in (False, False, True):
            try:
                return work(rig, scene, name)
            except Failed as failed:
                if last or TOO_EARLY not in str(failed):
                    raise

    return check


def java(rig, scene, name):
    artifacts = [f"org.testcontainers:testcontainers-{module}:{JAVA}" for module in ("kafka", "redpanda")]
    jars = scene.cache.jars(f"testcontainers-{JAVA}", [*artifacts, f"org.apache.kafka:kafka-clients:{checks.KAFKA_CLIENTS[-1]}"])
    classes = scene.cache.compiled("images", JAVA, jars)
    settings = f"-Dlog4j2.configurationFile={jars}/tools.properties"
    rig.call(["java", settings, "-cp", f"{jars}/jars/*:{classes}", "Images", scene.image, name], env=scene.variables)


def go(rig, scene, name):
    rig.call([scene.cache.go("testcontainers", None, GO), scene.image, name], env=scene.variables)


def python(rig, scene, name):
    rig.call([scene.cache.python(PYTHON), "-B", ROOM / "clients/python/containers.py", scene.image, name], env=scene.variables)


def node(rig, scene, _):
    modules = scene.cache.node([f"@testcontainers/kafka@{NODE}", f"kafkajs@{checks.KAFKAJS}"])
    rig.call(["node", ROOM / "clients/node/containers.mjs", modules, scene.image], env=scene.variables)


def rust(rig, scene, _):
    sources = [ROOM / "clients/rust/testcontainers" / name for name in ("Cargo.toml", "main.rs")]

    def make(directory):
        (directory / "src").mkdir()
        shutil.copy(sources[0], directory)
        shutil.copy(sources[1], directory / "src")
        install(["cargo", "build", "--quiet", "--target-dir", directory / "target"], cwd=directory)

    program = scene.cache.once(f"rust/testcontainers-{RUST}", contents(sources), make) / "target/debug/testcontainers-check"
    name, tag = scene.image.rsplit(":", 1)
    with subprocess.Popen([program, name, tag], stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True, env={**os.environ, **scene.variables}) as process:
        address = process.stdout.readline().strip()
        if address:
            client = Client(scene.cache, rig.call, address)
            kcat(client, "-P", "-t", "orders", stdin="one\ntwo\n")
            read = kcat(client, "-C", "-t", "orders", "-o", "beginning", "-e", "-q")
            expect(read == "one\ntwo\n", f"consumed:\n{read}")
        _, errors = process.communicate()
    expect(address and process.returncode == 0, errors)
