"""Runs the cases of conformance/clients/hostile.py as checks."""
import sys

from clients import hostile
from fixtures.cache import ROOM
from fixtures.check import Check


def checks():
    for name, case in hostile.CASES.items():
        yield hostile_check(name, hostile.title(case), getattr(case, "apache_differs", None))


def hostile_check(name, title, apache_differs):
    def work(rig):
        pid = ["--pid", rig.broker.pid] if rig.broker.pid else []
        rig.call([sys.executable, "-B", ROOM / "clients/hostile.py", rig.bootstrap.split(",")[0], "--case", name, *pid])

    known = ((0,), apache_differs) if apache_differs else None
    return Check("hostile frames", title, work, apache_differs=known, needs_one_node="it connects to one node, which must lead all partitions")
