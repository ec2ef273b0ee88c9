"""Runs checks in parallel and prints one line for each, in the order of the list."""
import collections
import concurrent.futures
import re
import textwrap
import threading
import time

from fixtures.broker import BrokerFailed
from fixtures.cache import Unprepared
from fixtures.check import Failed, Rig

# The end of a failed client's output is more useful than its beginning.
OUTPUT_LINES_MAX = 40


TABLE_HEAD = """# Compatibility

The clients and tools that were run against Kalda, and the number of checks. `conformance/run --list` prints their names,
and `conformance/run --table` writes this page.

| Client | Checks | Result |
|---|---|---|"""


class Report:
    def __init__(self, started):
        self.started = started
        self.passed = 0
        self.failed = 0
        self.known = 0
        self.lock = threading.Lock()
        # What each client did, for the table.
        self.rows = []

    def run(self, selected, cache, broker, directory, jobs):
        rig = Rig(cache, broker, directory)
        for check in selected:
            if left_out(check, broker):
                print(f"left out  {check.line()}  ({left_out(check, broker)})")
        selected = [check for check in selected if not left_out(check, broker)]
        with concurrent.futures.ThreadPoolExecutor(jobs) as pool:
            try:
                together = [(check, pool.submit(outcome, check, rig)) for check in selected if not check.alone]
                for check, future in together:
                    self.note(check, future.result(), broker)
            except KeyboardInterrupt:
                pool.shutdown(cancel_futures=True)
                raise
        for check in selected:
            if check.alone:
                self.note(check, outcome(check, rig), broker)

    def note(self, check, problem, broker):
        since, difference = check.apache_differs or ((), "")
        if since and broker.apache_version >= since:
            if problem is None:
                self.fail(check.line(), f"no longer true of Apache Kafka: {difference}")
            else:
                self.known += 1
                print(f"known  {check.line()}  (Apache Kafka {difference})", flush=True)
        elif problem is None:
            self.passed += 1
            self.rows.append((check, "works"))
            print(f"ok  {check.line()}", flush=True)
        else:
            self.rows.append((check, "**fails**"))
            self.fail(check.line(), problem)

    def write_table(self, path):
        """Writes which clients work."""
        lines = [TABLE_HEAD]
        # The name of kcat contains its version, and is a new object for each check.
        rows = collections.Counter((str(check.client), result) for check, result in self.rows)
        for (client, result), count in rows.items():
            lines.append(f"| {client} | {count} | {result} |")
        path.write_text("\n".join(lines) + "\n")

    def fail(self, line, problem):
        self.failed += 1
        lines = problem.strip().splitlines()[-OUTPUT_LINES_MAX:]
        print(f"FAIL  {line}\n" + textwrap.indent("\n".join(lines), "    "), flush=True)

    def summarise(self):
        known = f", {self.known} known to differ in Apache Kafka" if self.known else ""
        print(f"{self.passed} passed, {self.failed} failed{known} in {time.monotonic() - self.started:.0f} s")


def left_out(check, broker):
    """Why the check cannot run with this broker, or None."""
    if check.needs_directory and broker.nodes > 1:
        return "it reads one node's directory, but the leader has the records"
    if check.needs_restart and broker.nodes > 1:
        return "it starts and stops its own broker"
    if check.needs_binary and broker.binary is None:
        return "it starts Kalda, but the broker is another one"
    if check.needs_one_node and broker.nodes > 1:
        return check.needs_one_node
    if check.needs_peace and broker.is_killed:
        return check.needs_peace
    if check.needs_directory and broker.log_dir is None:
        return "the broker's directory is not known"
    if check.needs_restart and broker.another is None:
        return "how to start the broker is not known"
    return None


# A client that fails because its node died is started again with a new topic, as its user would do.
# Wrong data always fails the check.
TRIES_WHILE_KILLED = 3
GAVE_UP = re.compile(
    r"connection refused|ECONNREFUSED|connection reset|broken pipe|closed connection|\bEOF\b|deadline exceeded|i/o timeout"
    # kafka-go 0.4.25 returns this or panics without a connection to the controller.
    r"|Broker Not Available|interface {} is \*(errors.errorString|net.OpError)"
    # A node that has just restarted, or has a new role, may not know the topic yet.
    r"|Unknown ?Topic ?Or ?Partition"
    # A member cannot commit if it closes while its coordinator is down.
    r"|Coordinator unknown and consumer is closing"
    # By default sarama retries three times within 0.3 s, which is less than an election may take.
    r"|Failed to deliver \d+ messages.*(leadership election|not the leader)"
    # A producer that is not idempotent may write duplicates when it retries.
    r"|delivery \d+ has offset|message \d+ was acknowledged at"
    # A member that closes while its coordinator is down stays in the group until its session ends.
    r"|is not empty\.|the group is Stable"
    # Java's admin client lists transactions on all brokers and fails if one is down.
    r"|Unexpected key set: \[BrokerKey",
    re.IGNORECASE,
)


def outcome(check, rig):
    """The problem to print below the line of a failed check, or None."""
    tries = TRIES_WHILE_KILLED if rig.broker.is_killed else 1
    for left in reversed(range(tries)):
        try:
            check.work(rig)
            return None
        except (Failed, Unprepared, BrokerFailed) as problem:
            if left == 0 or not GAVE_UP.search(str(problem)):
                return str(problem) or "no output"
            print(f"again  {check.line()}  ({str(problem).strip().splitlines()[-1][:120]})", flush=True)
