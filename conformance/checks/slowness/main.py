"""The command line of conformance/slowness."""
import argparse
import contextlib
import dataclasses
import os
import pathlib
import tempfile

from fixtures.cache import Cache
from fixtures.check import Failed

from ..java_clients import java
from . import checks
from .rig import Cluster, Shape

CHECKS = {check.__name__: check for check in [checks.slow_disk, checks.hanging_disk, checks.pauses, checks.rolls]}
JAVA, LIBRDKAFKA = "4.4.0", "2.16.1"
BUSY = ("log.retention.check.interval.ms=20000", "log.segment.delete.delay.ms=5000")


def programs() -> checks.Programs:
    cache = Cache(os.environ.get("KALDA_CONFORMANCE_CACHE") or os.path.expanduser("~/.cache/kalda-conformance"))
    jars, script = cache.client_jars(JAVA), pathlib.Path(__file__).parents[2] / "clients/python/steady.py"
    return {
        "librdkafka": [str(cache.python([f"confluent-kafka=={LIBRDKAFKA}"])), str(script)],
        "java": [*map(str, java(jars, cache.compiled("slowness", JAVA, jars))), "Steady"],
    }


def main() -> int:
    parser = argparse.ArgumentParser(description="Slow disks and pauses lose no record and delay no other node. Needs root.")
    parser.add_argument("--kalda", required=True, metavar="BINARY")
    parser.add_argument("--only", choices=CHECKS, action="append")
    parser.add_argument("--separate-controllers", action="store_true")
    parser.add_argument("--file-system", choices=["xfs", "ext4"], default="xfs")
    parser.add_argument("--saturated", type=float, metavar="MINUTES", help="instead, load three equally slow disks")
    parser.add_argument("--logs", metavar="PATTERN", help="print the matching lines of the nodes at the end")
    options = parser.parse_args()
    shape, clients = Shape(options.separate_controllers, options.file_system), programs()
    if options.saturated:
        shape = dataclasses.replace(shape, writes_per_second=500, mib_per_second=5, settings=BUSY)
    with contextlib.ExitStack() as stack:
        directory = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="kalda-slowness-")))
        cluster = Cluster(stack, str(pathlib.Path(options.kalda).resolve()), directory, shape)
        try:
            if options.saturated:
                checks.saturated(cluster, clients, options.saturated)
                print(f"ok  {checks.saturated.__doc__}")
            for name in [] if options.saturated else options.only or CHECKS:
                CHECKS[name](cluster, clients)
                print(f"ok  {CHECKS[name].__doc__}", flush=True)
        except Failed as failure:
            print(f"FAIL  {failure}", *cluster.logged("WARN|ERROR")[-40:], sep="\n")
            return 1
        finally:
            if options.logs:
                print(*cluster.logged(options.logs), sep="\n")
    return 0
