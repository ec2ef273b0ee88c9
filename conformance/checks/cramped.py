"""The image where something is missing, and what it costs to start. It must serve, or say in one line what to change."""
import contextlib
import os
import re
import socket
import statistics
import struct
import subprocess
import time

from fixtures.broker import free_ports
from fixtures.check import Check, expect, expect_contains

from .compose import await_line

READY = "Transitioning from RECOVERY to RUNNING"
DATA = "/var/lib/kafka/data"
ROUNDS = 15


def checks(engine, image):
    yield Check("image", "a read-only root", serves(engine, image, "--read-only", "--read-only-tmpfs=false"))
    yield Check("image", "64 MB of memory", serves(engine, image, "--memory=64m", "--memory-swap=64m", megabytes=200))
    yield Check("image", "another user", serves(engine, image, "--user=54321:0"))
    yield Check("image", "no /proc", without_proc(engine, image))
    yield Check("image", "a volume of another user", foreign_volume(engine, image))
    yield Check("image", "an unknown variable", unknown_variable(engine, image))


@contextlib.contextmanager
def running(engine, image, *options):
    """Yields the container and its address. With the host's network, Podman's own costs are least."""
    port, controller = free_ports(2)
    listeners = f"KAFKA_LISTENERS=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}"
    variables = [listeners, f"KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://127.0.0.1:{port}", "KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER"]
    container = engine.call("run", "--detach", "--network=host", *(f"--env={it}" for it in variables), *options, image).split()[-1]
    try:
        yield container, port
    finally:
        engine.call("rm", "--force", "--volumes", "--time", "5", container)


def round_trip(rig, port, megabytes):
    kcat, count = [rig.cache.program("kcat"), "-q", "-b", f"127.0.0.1:{port}", "-t", "t"], megabytes * 1000
    rig.call([*kcat, "-P"], stdin=("x" * 999 + "\n") * count)
    read = rig.call([*kcat, "-C", "-e", "-f", "%o\n"]).stdout.split()
    expect(len(read) == count, f"{len(read)} of {count} records came back")


def serves(engine, image, *options, megabytes=1):
    def work(rig):
        with running(engine, image, *options) as (container, port):
            await_line(engine, container, READY)
            round_trip(rig, port, megabytes)

    return work


def without_proc(engine, image):
    """No container engine starts without /proc, so the binary runs in a bare directory."""
    def work(rig):
        root, (port,) = engine.directory / "bare", free_ports(1)
        root.mkdir()
        container = engine.call("create", image).split()[-1]
        engine.call("cp", f"{container}:/usr/bin/kalda", root / "kalda")
        settings = ["--override", f"listeners=PLAINTEXT://127.0.0.1:{port}", "--override", "log.dirs=/data"]
        with subprocess.Popen(["chroot", root, "/kalda", "start", *settings], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as node:
            try:
                expect(any(READY in line for line in node.stdout), "the node has ended")
                round_trip(rig, port, 1)
            finally:
                node.terminate()

    return work


def foreign_volume(engine, image):
    def work(rig):
        volume = engine.directory / "foreign"
        volume.mkdir(0o755)
        os.chown(volume, 4321, 4321)
        with running(engine, image, f"--volume={volume}:{DATA}") as (container, _):
            expect(engine.call("wait", container).split()[-1] != "0", "the exit code is 0")
            said = [line for line in engine.call("logs", container).splitlines() if " INFO " not in line]
            expect(len(said) == 1, f"it says {said}")
            expect_contains(said[0], DATA, "make it writable for user 1000")

    return work


def unknown_variable(engine, image):
    def work(rig):
        with running(engine, image, "--env=KAFKA_NUM_PARTITONS=3") as (container, _):
            await_line(engine, container, READY)
            said = [line for line in engine.call("logs", container).splitlines() if "partitons" in line.lower()]
            expect(len(said) == 1 and re.search(r"num.partitions", said[0], re.IGNORECASE), f"it says {said}")

    return work


def responds(port):
    """Whether a broker responds to ApiVersions."""
    with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port)) as connection:
        connection.sendall(struct.pack(">ihhih", 10, 18, 0, 1, -1))
        return len(connection.recv(4)) == 4
    return False


def figures(engine, image):
    """The medians of the time to the first response and of a container that does nothing, and the idle memory."""
    empty, first, resident = [], [], []
    for _ in range(ROUNDS):
        begun = time.monotonic()
        container = engine.call("run", "--detach", "--network=host", "--entrypoint=/bin/sleep", image, "60").split()[-1]
        empty.append(time.monotonic() - begun)
        engine.call("rm", "--force", "--volumes", "--time", "0", container)
        begun = time.monotonic()
        with running(engine, image) as (container, port):
            while not responds(port):
                expect(time.monotonic() < begun + 30, "the broker does not respond")
                time.sleep(0.002)
            first.append(time.monotonic() - begun)
            await_line(engine, container, READY)
            with open(f"/proc/{engine.call('inspect', '--format', '{{.State.Pid}}', container).split()[-1]}/status") as status:
                resident.append(int(re.search(r"VmRSS:\s+(\d+)", status.read())[1]) * 1024 / 1e6)
    empty, first, resident = map(statistics.median, (empty, first, resident))
    print(f"first response after {first:.3f} s, {first - empty:.3f} s more than an empty container (goal 0.1); {resident:.1f} MB resident (goal 20)")
