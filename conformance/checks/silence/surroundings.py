"""A slow network that loses packets, and disks that can stall. They need root, but no netem in the kernel."""
import collections
import contextlib
import fcntl
import os
import pathlib
import random
import select
import struct
import subprocess
import threading
import time
from collections.abc import Iterator

DELAY_SECONDS = 0.1
LOSS = 0.05
# From https://docs.kernel.org/networking/tuntap.html: the request, and IFF_TUN | IFF_NO_PI.
TUNSETIFF, FLAGS = 0x400454CA, 0x1001


def run(*command: object) -> None:
    subprocess.run([str(word) for word in command], check=True, stdout=subprocess.DEVNULL)


def address(host: int) -> str:
    """In the range that RFC 2544 reserves for benchmarks."""
    return f"198.18.1.{host}"


def inside(host: int) -> list[str]:
    """The beginning of a command that runs on a host."""
    return ["ip", "netns", "exec", f"kalda-rough-{host}"]


def route(devices: dict[int, int], ended: threading.Event) -> None:
    """Passes each IPv4 packet to the host in the last byte of its destination, late or never."""
    # The network does not suffer from the busy cores. On Linux this affects only the calling thread.
    os.nice(-20)
    waiting: collections.deque[tuple[float, int, bytes]] = collections.deque()
    while not ended.is_set():
        wait = max(waiting[0][0] - time.monotonic(), 0) if waiting else DELAY_SECONDS
        for device in select.select(list(devices.values()), [], [], wait)[0]:
            packet = os.read(device, 65536)
            if packet[0] >> 4 == 4 and packet[19] in devices and random.random() >= LOSS:
                waiting.append((time.monotonic() + DELAY_SECONDS, devices[packet[19]], packet))
        while waiting and waiting[0][0] <= time.monotonic():
            os.write(*waiting.popleft()[1:])


@contextlib.contextmanager
def network(hosts: list[int]) -> Iterator[None]:
    """Gives each host a network namespace, and connects them through `route`."""
    with contextlib.ExitStack() as stack:
        devices = {}
        for host in hosts:
            name = inside(host)[-1]
            run("ip", "netns", "add", name)
            stack.callback(run, "ip", "netns", "delete", name)
            devices[host] = os.open("/dev/net/tun", os.O_RDWR)
            stack.callback(os.close, devices[host])
            fcntl.ioctl(devices[host], TUNSETIFF, struct.pack("16sH22x", name.encode(), FLAGS))
            run("ip", "link", "set", name, "netns", name)
            run("ip", "-n", name, "address", "add", f"{address(host)}/24", "dev", name)
            run("ip", "-n", name, "link", "set", name, "up")
            run("ip", "-n", name, "link", "set", "lo", "up")
        ended = threading.Event()
        router = threading.Thread(target=route, args=(devices, ended))
        router.start()
        stack.callback(router.join)
        stack.callback(ended.set)
        yield


@contextlib.contextmanager
def mounted(image: pathlib.Path, size: str, at: pathlib.Path) -> Iterator[None]:
    at.mkdir()
    run("truncate", "--size", size, image)
    run("mkfs.ext4", "-q", image)
    run("mount", "-o", "loop", image, at)
    try:
        yield
    finally:
        run("umount", "--lazy", at)


@contextlib.contextmanager
def disk(home: pathlib.Path) -> Iterator[None]:
    """Mounts `home/disk`. Its device is a file in a second file system, which `stall` can freeze."""
    with mounted(home / "image", "3G", home / "below"), mounted(home / "below/image", "2G", home / "disk"):
        yield


def stall(home: pathlib.Path, seconds: float) -> None:
    """The device completes no write for this time."""
    run("fsfreeze", "--freeze", home / "below")
    try:
        time.sleep(seconds)
    finally:
        run("fsfreeze", "--unfreeze", home / "below")
