"""The pages of the web console stay open while nodes of a secured cluster die or freeze."""
import json
import os
import signal
import subprocess
from collections.abc import Sequence

from fixtures.broker import free_ports
from fixtures.check import Rig, expect
from fixtures.cluster import await_whole, running

from . import web_console
from .cluster_file import Cluster


def check(rig: Rig, packages: Sequence[str]) -> None:
    cluster, [registry] = Cluster(rig, 3), free_ports(1)
    for node in cluster.nodes:
        node.command += ["--override", "schema.registry.listener=127.0.0.1:0"]
        node.command += ["--override", f"console.schema.registry.url=http://127.0.0.1:{registry}"]
    with running(cluster.nodes):
        try:
            password = fill(cluster)
            command, environment = web_console.browser(rig, packages, "console_outages.js", cluster.console, password, registry)
            pipe = subprocess.PIPE
            with subprocess.Popen(command, env={**os.environ, **environment}, stdin=pipe, stdout=pipe, text=True) as browser:
                assert browser.stdin and browser.stdout
                for line in browser.stdout:
                    print(line, end="", flush=True)
                    if line.startswith("> "):
                        perform(cluster, *line.split()[1:])
                        print(file=browser.stdin, flush=True)
            expect(browser.returncode == 0, "a page was wrong")
        finally:
            for node in cluster.nodes:
                node.process.send_signal(signal.SIGCONT)


def fill(cluster: Cluster) -> str:
    """Returns the password of `root`. Only node 3 has the topic `lonely`."""
    cluster.tool("topic", "create", "orders", "-p", "3")
    cluster.tool("topics", "--create", "--topic", "lonely", "--replica-assignment", "3")
    for topic in ["orders", "lonely"]:
        cluster.call("produce", topic, "-k", "customer", stdin="first\nsecond\n")
    cluster.tool("group", "seek", "billing", "-t", "lonely", "--to", "start", "--new", "--yes")
    cluster.tool("topic", "create", "typed")
    cluster.call("produce", "typed", stdin="\0\0\0\0\x01\x0edecoded\n")
    return str(json.loads(cluster.tool("users", "add", "root", "--role", "cluster-admin", "--json"))["password"])


def perform(cluster: Cluster, verb: str, *words: str) -> None:
    """Does what the script in the browser asks for. A repair lasts until the cluster is whole."""
    if verb == "kalda":
        cluster.tool(*words)
        return
    nodes = [cluster.nodes[int(word) - 1] for word in words]
    for node in nodes:
        if verb == "start":
            node.process.wait()
            node.start()
        else:
            node.process.send_signal({"kill": signal.SIGKILL, "freeze": signal.SIGSTOP, "thaw": signal.SIGCONT}[verb])
    if verb in ("start", "thaw"):
        for node in nodes:
            node.await_ready()
        await_whole(cluster.rig.broker.binary, cluster.nodes)
