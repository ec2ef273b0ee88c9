"""The user's code in the Python worker of docs/share-groups.md. See checks/queues.py."""
import collections
import os
import time

attempts: collections.Counter[str] = collections.Counter()


class BankUnavailable(Exception):
    pass


class InvalidOrder(Exception):
    pass


def charge(order: bytes) -> None:
    job = order.decode().split()[0]
    attempts[job] += 1
    with open(os.environ["JOURNAL"], "a") as journal:
        print(job, time.time_ns() // 1_000_000, file=journal)
    if job.startswith("slow"):
        time.sleep(0.5)
    if job == "invalid":
        raise InvalidOrder
    if job == "never" or (job == "third" and attempts[job] < 3):
        raise BankUnavailable
