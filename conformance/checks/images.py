"""Programs that start Kafka in a container, with the image of Kalda: only its name is changed."""
import argparse
import os
import pathlib
import re
import shutil
import signal
import subprocess
import tempfile
import time

from fixtures.broker import Broker
from fixtures.cache import ROOM, Cache, Unprepared, contents, install
from fixtures.check import Check, Failed, expect
from fixtures.engine import Engine

from . import checks, compose, cramped, replaced, strimzi
from .containers import Client
from .kcat_client import kcat
from .report import Report

JAVA = "2.0.5"
GO = "0.40.0"
NODE = "12.2.0"
# The oldest Node.js that it works with.
NODE_JS_MIN = (22, 19)
NODE_JS = "24"
RUST = "0.15.0"
# The newest release does not name one of its dependencies.
PYTHON = ["testcontainers==4.15.0", "packaging==26.0", f"confluent-kafka=={checks.CONFLUENT_KAFKA}"]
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
        yield Check(f"testcontainers-java {JAVA}", name, again(java, scene, name))
    for name in ("kafka", "redpanda"):
        yield Check(f"testcontainers-go {GO}", f"{name}.Run", again(go, scene, name))
    for name in PYTHON_CLASSES:
        yield Check(PYTHON[0].replace("==", "-python "), name, again(python, scene, name))
    yield Check(f"testcontainers-node {NODE}", "KafkaContainer", again(node, scene, None))
    yield Check(f"testcontainers-rust {RUST}", "kafka::apache::Kafka", again(rust, scene, None))
    for name in compose.FILES:
        yield Check("compose file", name, compose.serves(scene.engine, scene.image, name))
    yield from replaced.checks(scene.engine, scene.image)
    yield from cramped.checks(scene.engine, scene.image)
    yield Check("strimzi 1.2", "a node with its Secrets, probes and agent", strimzi.serves(scene.engine, scene.image))
    yield Check("strimzi 1.2", "a controller", strimzi.controls(scene.engine, scene.image))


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
    rig.call([node_js(scene.cache), ROOM / "clients/node/containers.mjs", modules, scene.image], env=scene.variables)


def node_js(cache):
    """The machine's Node.js, or conda-forge's if that is too old."""
    text = subprocess.run(["node", "--version"], capture_output=True, text=True).stdout
    if tuple(int(part) for part in re.findall(r"\d+", text)[:2]) >= NODE_JS_MIN:
        return "node"
    return cache.conda("nodejs", NODE_JS) / "bin/node"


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


def arguments():
    parser = argparse.ArgumentParser(prog="conformance/images", description="Programs for Kafka's container images with those of Kalda.")
    parser.add_argument("--image", metavar="FILE", required=True, type=pathlib.Path, help="the archive of the image kalda-kafka, from `cargo xtask dist`")
    parser.add_argument("--only", metavar="REGEX", default="", help="run only checks whose line matches")
    parser.add_argument("--figures", action="store_true", help="only measure the start and the idle memory")
    return parser.parse_args()


def main():
    options = arguments()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    cache = Cache(os.environ.get("KALDA_CONFORMANCE_CACHE") or os.path.expanduser("~/.cache/kalda-conformance"))
    report = Report(time.monotonic())
    with tempfile.TemporaryDirectory(prefix="kalda-images-") as directory:
        try:
            engine = Engine(cache, directory)
            image = engine.load(options.image)
            if options.figures:
                return cramped.figures(engine, image)
            with engine.service() as variables:
                selected = [check for check in all_checks(Scene(cache, engine, image, variables)) if re.search(options.only, check.line())]
                report.run(selected, cache, Broker(None), directory, 2)
        except (Failed, Unprepared) as problem:
            report.fail("podman", str(problem))
    report.summarise()
    return 1 if report.failed or not report.passed else 0
