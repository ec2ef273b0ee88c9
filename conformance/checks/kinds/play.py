"""Runs the same session with each client on each kind of topic. No client may report an error."""
import concurrent.futures
import contextlib
import functools
import subprocess
from collections.abc import Callable

from fixtures.broker import free_ports
from fixtures.check import Failed

from ..backups import Scene
from .clients import Client, running
from .session import Session
from .topics import KINDS, Kind, Operation, Site

# The background work of the brokers begins at once, and groups do not wait for further members.
SETTINGS = [
    "group.initial.rebalance.delay.ms=0", "log.initial.task.delay.ms=0", "log.cleaner.backoff.ms=200",
    "log.retention.check.interval.ms=200",
]
STORE_SETTINGS = [
    "remote.log.storage.system.enable=true", "remote.log.manager.task.interval.ms=200",
    "rlmm.config.remote.log.metadata.topic.num.partitions=2", "diskless.append.commit.interval.ms=10",
]
Step = Callable[[Session], None]


class Run:
    """All sessions go side by side, and meet where the operator acts. One that has failed takes no further step."""

    def __init__(self, site: Site, sessions: list[Session], pool: concurrent.futures.Executor) -> None:
        self.site, self.sessions, self.pool = site, sessions, pool
        self.problems: dict[Session, str] = {}

    def play(self) -> None:
        self.each(Session.fill)
        self.operate(lambda kind: kind.prepare)
        self.each(Session.continue_old_group, Session.read_backlog, Session.follow, Session.seek, Session.hand_over)
        self.site.home.complain_if_ended()
        self.during(self.site.home.stop)
        self.site.home.start()
        self.during(self.site.home.await_ready)
        self.each(Session.resume, Session.use_transactions)
        self.operate(lambda kind: kind.release)
        self.each(Session.commit_in_transactions)

    def sound(self) -> list[Session]:
        return [session for session in self.sessions if session not in self.problems]

    def attempt(self, sessions: list[Session], name: str, work: Callable[[], None]) -> None:
        try:
            work()
        except (Failed, OSError, subprocess.TimeoutExpired) as problem:
            self.problems |= dict.fromkeys(sessions, f"{problem}\nin the step {name}")

    def each(self, *steps: Step) -> None:
        def take(session: Session) -> None:
            for step in steps:
                if session not in self.problems:
                    self.attempt([session], step.__name__, functools.partial(step, session))

        list(self.pool.map(take, self.sound()))

    def operate(self, operation_of: Callable[[Kind], Operation | None]) -> None:
        def apply(kind: Kind) -> None:
            sessions = [session for session in self.sound() if session.kind is kind]
            if sessions and (operation := operation_of(kind)):
                self.attempt(sessions, operation.__name__, lambda: operation(self.site, [it.topic for it in sessions]))

        list(self.pool.map(apply, KINDS))

    def during(self, work: Callable[[], None]) -> None:
        def restart(session: Session) -> None:
            session.stay(future.done)

        future = self.pool.submit(work)
        self.each(restart)
        future.result()


def play(scene: Scene, rows: list[tuple[Client, Kind]]) -> list[str]:
    """Returns the problems of the sessions."""
    with contextlib.ExitStack() as stack:
        (origin,) = stack.enter_context(scene.nodes("origin", 1, [*SETTINGS, "metrics.listener="]))
        metrics = f"127.0.0.1:{free_ports(1)[0]}"
        own = [f"rsm.config.storage.url=file://{scene.folder('store')}", f"metrics.listener={metrics}"]
        (home,) = stack.enter_context(scene.nodes("home", 1, [*SETTINGS, *STORE_SETTINGS, *own]))
        site = Site(scene, home, origin, metrics)
        # After an interrupt, the threads end soon if the clients are gone and the tools still have their brokers.
        pool = stack.enter_context(concurrent.futures.ThreadPoolExecutor(len(rows) + len(KINDS)))
        clients = dict.fromkeys(client for client, _ in rows)
        programs = {client: stack.enter_context(running(client, scene.cache, scene.directory)) for client in clients}
        run = Run(site, [Session(client, programs[client], kind, site) for client, kind in rows], pool)
        run.play()
        return [f"{it.client.name}, {it.kind.name}: {problem}" for it, problem in run.problems.items()]
