"""What operators do: the cluster as a file, users, and console and terminal with thousands of topics and groups."""
import json
import re

from fixtures.check import Check, Full, expect, expect_contains
from fixtures.prometheus import await_value

from . import checks, cluster_file, console_kinds, console_outages, sign_on, web_console
from .cluster_file import secured

AXE = "4.14.2"
PACKAGES = [*web_console.node_packages(checks.KAFKAJS), f"axe-core@{AXE}"]


def managed(rig):
    with secured(rig, 1) as cluster:
        password = json.loads(cluster.tool("users", "add", "root", "--role", "cluster-admin", "--json"))["password"]
        audit = cluster.nodes[0].directory / "audit.log"
        rotated = audit.rename(audit.with_suffix(".1"))
        web_console.browse(rig, PACKAGES, "console_admin.js", cluster.console, cluster.users[0], password, rig.broker.binary)
        expect(re.search("User:root .*DELETE.*shop.orders", audit.read_text(), re.I), "the new audit log lacks the deletion")
        expect("shop.orders" not in rotated.read_text(), "the node writes to the rotated audit log")


def large(rig):
    with secured(rig, 1) as cluster:
        topics = {f"{['eu', 'us'][number % 2]}.team{number % 50}.events-{number}": {} for number in range(5000)}
        cluster.apply(json.dumps({"topics": topics}))
        password = json.loads(cluster.tool("users", "add", "root", "--role", "cluster-admin", "--json"))["password"]
        print(web_console.browse(rig, PACKAGES, "console_large.js", cluster.console, cluster.nodes[0].bootstrap, password).stdout, end="")
        totals = json.loads(cluster.tool("consumer-groups", "--describe", "--all-groups", "--totals", "--json"))
        expect((len(totals), sum(group["lag"] for group in totals)) == (3000, 1993), f"other totals: {totals[:3]}")
        short = cluster.tool("consumer-groups", "--describe", "--group", "reader-0", "--short")
        expect(re.search(r"TOTAL +1993\n", short) and max(map(len, short.splitlines())) <= 80, short)

        def top(*options):
            return json.loads(cluster.tool("top", "--views", 1, "--interval", 1, "--json", *options))

        load = ["--topic", "us.team7.events-7", "--num-records", 10**6, "--record-size", 1000, "--throughput", 100]
        with rig.running([rig.broker.binary, "producer-perf-test", *load, "--bootstrap-server", cluster.nodes[0].bootstrap]):
            found = await_value(
                lambda: [it for it in top("--sort", "bytes", "--filter", "TEAM7 us")["topics"] if it["bytesInPerSecond"]],
                lambda: "top shows no bytes",
            )
        expect_contains(found[0]["topic"], "us.team7.events-7")


CHECKS = [
    Check("kalda apply", "three nodes are written to a file, built again, and equal", cluster_file.round_trip),
    Check("kalda apply", "wrong files and old plans change nothing", cluster_file.refusals),
    Check("kalda apply", "finds one difference in 10,000 topics", Full(cluster_file.many_topics)),
    Check("web console", "manages topics, users and ACLs; a removed user loses its connections", managed, alone=True),
    Check("web console", "kinds of topics, jobs, and what deletes", Full(lambda rig: console_kinds.check(rig, PACKAGES)), alone=True),
    Check("web console", "open pages follow outages within 15 s", Full(lambda rig: console_outages.check(rig, PACKAGES)), alone=True),
    Check("web console", "single sign-on, groups in ACLs, and Strimzi's options", Full(lambda rig: sign_on.check(rig, PACKAGES)), alone=True),
    Check("web console", "5,000 topics and 3,000 groups, also in the terminal", Full(large), alone=True),
]
