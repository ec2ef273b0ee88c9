"""Workers of a queue that send each request to another node."""
import itertools

from fixtures.check import Rig

from .client import Api, nodes, same


def any_node(rig: Rig) -> None:
    with nodes(rig, "share.coordinator.state.topic.num.partitions=3", count=3) as three:
        apis = itertools.cycle([Api(node.url) for node in three])
        next(apis).create("jobs", 6)
        rig.call([rig.broker.binary, "queue", "create", "jobs", "-b", three[0].bootstrap])
        next(apis)("POST", "/topics/jobs/records?key.separator=:", "".join(f"k{number}:{number}\n" for number in range(60)))
        done: list[tuple[int, int]] = []
        while len(done) < 60:
            first, *others = next(apis)("POST", "/queues/jobs/jobs?limit=5&timeout=30000")
            next(apis)("POST", f"/jobs/{first['receipt']}/accept", code=204)
            next(apis)("POST", "/jobs/accept", {"receipts": [job["receipt"] for job in others]}, 204)
            next(apis)("POST", f"/jobs/{first['receipt']}/renew", code=40905)
            done += [(job["value"], job["attempt"]) for job in [first, *others]]
        same(sorted(done), [(number, 1) for number in range(60)])
        same(next(apis)("POST", "/queues/jobs/jobs"), [])
