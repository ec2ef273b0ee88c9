"""Three nodes become five and three again while clients work, without a command for any partition.

The new brokers must get their share within the throttle. No client may see an error.
"""
import json
import pathlib
import subprocess
import time

from fixtures.broker import BrokerFailed
from fixtures.cache import ROOM
from fixtures.cluster import create, running


RATE = 2_000_000
SETTINGS = ["balance.interval.ms=1000", "broker.heartbeat.interval.ms=500", f"balance.bytes.per.second={RATE}", "metrics.listener="]
SECONDS_MAX = 300


def await_share(kalda, count: int) -> list[dict]:
    """What each broker has when `count` brokers are balanced."""
    deadline = time.monotonic() + SECONDS_MAX
    while time.monotonic() < deadline:
        status = json.loads(kalda("balance", "--json"))
        brokers = status["brokers"]
        is_at_rest = not (status["moving"] or status["waiting"] or status["leftOut"])
        if len(brokers) == count and is_at_rest and all(it["before"] == it["after"] for it in brokers):
            has = [it["before"] for it in brokers]
            sizes = [it["bytes"] + (it["replicas"] << 20) for it in has]
            if any(abs(size * count / sum(sizes) - 1) > 0.1 for size in sizes) or not all(it["leaders"] for it in has):
                raise BrokerFailed(f"the balancer has ended too early:\n{kalda('balance')}")
            print(kalda("balance"), flush=True)
            return has
        time.sleep(0.5)
    raise BrokerFailed(f"not balanced after {SECONDS_MAX} s:\n{kalda('balance')}")


def grow_and_shrink(binary: str, directory: pathlib.Path, python: str) -> dict:
    """What the clients saw."""
    nodes = create(binary, directory, 5, SETTINGS, controllers=3)
    bootstrap = ",".join(node.bootstrap for node in nodes[:3])

    def kalda(*arguments: str, lines: str = "") -> str:
        done = subprocess.run([binary, *arguments, "--bootstrap-server", bootstrap], input=lines, capture_output=True, text=True, timeout=SECONDS_MAX)
        if done.returncode != 0:
            raise BrokerFailed(f"{arguments}:\n{done.stdout}{done.stderr}")
        return done.stdout

    program = [python, ROOM / "clients/python" / "during_upgrade.py", bootstrap, "steady"]
    with running(nodes[:3]), subprocess.Popen(program, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=(directory / "clients.log").open("w"), text=True) as clients:
        clients.stdout.readline()
        kalda("topics", "--create", "--topic", "history", "--partitions", "60")
        kalda("console-producer", "--topic", "history", "--property", "parse.key=true", lines="".join(f"{key}\t{'x' * 10_000}\n" for key in range(6_000)))
        begun = time.monotonic()
        try:
            for node in nodes[3:]:
                node.start()
            rate = await_share(kalda, 5)[-1]["bytes"] / (time.monotonic() - begun)
            if rate > 1.2 * RATE:
                raise BrokerFailed(f"a broker has copied {rate:.0f} bytes per second, with a limit of {RATE}")
            for node in nodes[3:]:
                kalda("broker", "decommission", str(node.id))
            await_share(kalda, 3)
        finally:
            for node in nodes[3:]:
                node.stop()
        held = json.loads(kalda("balance", "--json"))["held"]
        if held:
            raise BrokerFailed(f"the removal of brokers has taken {held} from the balancer")
        seen = clients.communicate("")[0]
        if clients.returncode != 0:
            raise BrokerFailed(f"the clients failed:\n{(directory / 'clients.log').read_text()}")
        return {**json.loads(seen), "copied bytes/s": round(rate)}
