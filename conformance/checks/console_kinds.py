"""The web console with views, a mirror, failing backups, a group and the registry."""
import json
from collections.abc import Sequence

from fixtures.broker import free_ports
from fixtures.check import Rig
from fixtures.cluster import running
from fixtures.prometheus import await_value

from . import web_console
from .cluster_file import Cluster


def check(rig: Rig, packages: Sequence[str]) -> None:
    cluster = Cluster(rig, 1)
    cluster.nodes[0].command += ["--override", "schema.registry.listener=127.0.0.1:0"]
    with running(cluster.nodes):
        port, http = free_ports(2)
        source = f"127.0.0.1:{port}"
        with web_console.node(rig, "source", source, http, [f"listeners=PLAINTEXT://{source}"]):
            rig.call([rig.broker.binary, "produce", "-b", source, "-t", "copy"], stdin="a\nb\n")
            cluster.tool("mirror", "start", "--source", source)
            fill(cluster)
            await_value(lambda: "following" in cluster.tool("mirror", "status"), lambda: "the mirror has no topic")
            password = json.loads(cluster.tool("users", "add", "root", "--role", "cluster-admin", "--json"))["password"]
            web_console.browse(rig, packages, "console_kinds.js", cluster.console, password)


def fill(cluster: Cluster) -> None:
    for line in [
        "topic create orders -p 2",
        "topic create orders-eu -c view.source=orders -c view.filter=key=eu",
        "topic create purchases -c view.source=orders",
        "topic create prices -c cleanup.policy=compact",
        "group seek billing -t orders --to start --new --yes",
    ]:
        cluster.tool(*line.split())
    cluster.call("produce", "-t", "orders", "-K", ":", stdin='eu:{"order":1}\nus:{"order":2}\neu:{"order":3}\n')
    cluster.call("backup", "--to", f"file://{cluster.home}/missing", "--schedule", "1h", check=False)
