"""Checks of kcat, which most people try first."""
import re
import shutil
import subprocess

from fixtures.check import Check, expect, expect_contains

CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]


class Name:
    """kcat with its version, which is only known after the installation."""

    def __str__(self):
        if not shutil.which("kcat"):
            return "kcat"
        printed = subprocess.run(["kcat", "-V"], capture_output=True, text=True).stdout
        version = re.search(r"Version (\S+) .*?librdkafka (\S+)", printed)
        return f"kcat {version[1]} (librdkafka {version[2]})" if version else "kcat"


def checks():
    yield Check(Name(), "-L metadata", metadata)
    yield Check(Name(), "-P and -C with keys, headers and offsets", round_trip)
    yield Check(Name(), "prints and sends what `kalda consume` and `kalda produce` do", same_as_ours, needs_binary=True)
    for codec in CODECS:
        yield Check(Name(), f"{codec}, round trip", codec_round_trip(codec))


def kcat(rig, *arguments, stdin=""):
    return rig.call([rig.cache.program("kcat"), "-b", rig.bootstrap, *arguments], stdin=stdin).stdout


def metadata(rig):
    topic = rig.topic("kcat-l")
    kcat(rig, "-P", "-t", topic, stdin="one\n")
    listed = kcat(rig, "-L", "-t", topic)
    expect(re.search(rf'topic "{topic}" with 1 partitions:\n\s+partition 0, leader \d+, replicas: \d+(,\d+)*, isrs: \d+(,\d+)*\n', listed), f"unexpected listing:\n{listed}")
    expect_contains(kcat(rig, "-L"), f'topic "{topic}"')


def round_trip(rig):
    topic = rig.topic("kcat-pc")
    kcat(rig, "-P", "-t", topic, "-p", "0", "-K:", "-H", "h=v", stdin="k1:v1\nk2:v2\nk3:v3\n")
    shown = "%o %k %s %h\n"
    whole = kcat(rig, "-C", "-t", topic, "-p", "0", "-o", "beginning", "-e", "-q", "-f", shown)
    expect(whole == "0 k1 v1 h=v\n1 k2 v2 h=v\n2 k3 v3 h=v\n", f"consumed:\n{whole}")
    tail = kcat(rig, "-C", "-t", topic, "-p", "0", "-o", "2", "-e", "-q", "-f", shown)
    expect(tail == "2 k3 v3 h=v\n", f"consumed from offset 2:\n{tail}")
    last = kcat(rig, "-C", "-t", topic, "-p", "0", "-o", "-2", "-e", "-q", "-f", shown)
    expect(last == "1 k2 v2 h=v\n2 k3 v3 h=v\n", f"consumed the last two:\n{last}")
    queried = kcat(rig, "-Q", "-t", f"{topic}:0:-1")
    expect_contains(queried, f"{topic} [0] offset 3")


def same_as_ours(rig):
    """Both send the same lines with the same options, and both print both topics."""
    def ours(tool, *arguments, stdin=""):
        return rig.call([rig.broker.binary, tool, "-b", rig.bootstrap, *arguments], stdin=stdin).stdout

    theirs, own = rig.topic("kcat-sent"), rig.topic("kalda-sent")
    for options in [[], ["-K:"], ["-K:", "-Z", "-k", "fix", "-H", "h=1", "-H", "g=", "-H", "z"], ["-D", "--", "-c", "2"]]:
        lines = "a:1\nb:\n:c\n\nplain--x:y:z"
        kcat(rig, "-P", "-t", theirs, "-p0", *options, stdin=lines)
        ours("produce", "-t", own, "-p0", *options, stdin=lines)
    whole = r"%p|%o|%k|%K|%s|%S|%h|%%|\x41\101\n"
    expect(ours("consume", "-t", own, "-e", "-f", whole) == kcat(rig, "-C", "-t", theirs, "-e", "-f", whole), "other records were sent")
    for options in [["-f", r"%t %T %R\n"], ["-K:"], ["-Z", "-K", r"\t", "-D|"], ["-o-3"], ["-o", "2", "-c1"], ["-o", "s@1"], ["-o", "end"]]:
        expected = kcat(rig, "-C", "-t", theirs, "-e", *options)
        printed = ours("consume", "-t", theirs, "-e", *options)
        expect(printed == expected, f"{options}: kcat printed\n{expected}and kalda\n{printed}")


def codec_round_trip(codec):
    def work(rig):
        topic = rig.topic(f"kcat-{codec}")
        text = "".join(f"message {n} {'x' * 40}\n" for n in range(500))
        kcat(rig, "-P", "-t", topic, "-p", "0", "-z", codec, stdin=text)
        consumed = kcat(rig, "-C", "-t", topic, "-p", "0", "-o", "beginning", "-e", "-q")
        expect(consumed == text, f"{len(consumed)} bytes came back of {len(text)}")

    return work
