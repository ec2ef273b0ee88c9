"""A slow name server. The check kills a node, so it needs a cluster of its own, with the shape that `named` returns."""
import contextlib
import dataclasses
import os
import pathlib
import time
import unittest.mock

from fixtures.processes import call, until

from .checks import Programs, compare, producing, topics, window
from .rig import Cluster, Producer, Shape

FLAG = "slow-names"


def named(stack: contextlib.ExitStack, directory: pathlib.Path, shape: Shape) -> Shape:
    """Gives each node a host name. All programs can resolve these, and only the nodes' lookups get slow."""
    library = directory / "slow_names.so"
    call("cc", "-std=c23", "-O2", "-shared", "-fPIC", "-o", library, pathlib.Path(__file__).with_name("slow_names.c"), "-ldl")
    stack.enter_context(unittest.mock.patch.dict(os.environ, LD_PRELOAD=str(library)))
    return dataclasses.replace(shape, host="node{}.kalda.test", launcher=("env", f"SLOW_NAMES={directory / FLAG}"))


def writes_everywhere(producer: Producer, since: float) -> bool:
    """A key ends with the number of its record, and the partitions take turns."""
    numbers = (int(it.key.rpartition("-")[2]) for it in producer.records() if it.sent > since)
    return len({number % producer.load.partitions for number in numbers}) == producer.load.partitions


def lookups(cluster: Cluster, programs: Programs) -> None:
    """Name lookups take 2.5 s, and the active controller is killed."""
    # A killed leader may lose records with acks=1, as in Kafka.
    loads = [load for load in topics(cluster, "named") if load.acks == "all"]
    with producing(cluster, programs, loads) as producers:
        usual = window(5)
        (cluster.directory / FLAG).touch()
        dead, killed = cluster.controller(), time.time()
        cluster.processes[dead].kill()
        cluster.processes[dead].wait()
        until("another controller is active", lambda: cluster.controller() != dead, 30)
        elected = time.time()
        until("all partitions take records", lambda: all(writes_everywhere(it, elected) for it in producers), 30)
        # This request goes from a broker to the new controller.
        change = ["configs", "--alter", "--topic", loads[0].topic, "--add-config", "retention.ms=86400000"]
        until("the brokers reach the controller", lambda: cluster.kalda(*change).returncode == 0, 30)
        print(f"    a controller within {elected - killed:.1f} s, a change of the metadata within {time.time() - killed:.1f} s")
        until("a node names a slow lookup", lambda: bool(cluster.logged(r"the lookup of node\d\.kalda\.test took")), 30)
        window(5)
    compare(producers, usual, (killed, killed + 5))
