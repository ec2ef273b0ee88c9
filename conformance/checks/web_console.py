"""The web console of a Kalda node, in Debian's Chromium."""
import os
import pathlib
import re
from collections.abc import Sequence

from fixtures.broker import free_ports, started
from fixtures.cache import ROOM
from fixtures.check import Check, Full, Rig, expect

PLAYWRIGHT = "1.66.1"
# They encode the data for which the console needs a schema.
AVSC = "5.7.9"
PROTOBUFJS = "8.8.1"


def node_packages(kafkajs):
    return [f"playwright-core@{PLAYWRIGHT}", f"kafkajs@{kafkajs}", f"avsc@{AVSC}", f"protobufjs@{PROTOBUFJS}"]


def checks(kafkajs):
    packages = node_packages(kafkajs)
    options = {"needs_binary": True, "alone": True}
    return [
        Check("web console", "every page and action in Chromium", lambda rig: pages(rig, packages), **options),
        Check("web console", "a login whose ACLs apply", Full(lambda rig: login(rig, packages)), **options),
    ]


def pages(rig, packages):
    port, http, registry = free_ports(3)
    bootstrap = f"127.0.0.1:{port}"
    settings = [
        f"listeners=PLAINTEXT://{bootstrap}",
        f"console.schema.registry.url=http://localhost:{registry}",
        "console.write.enable=true",
        # So that a client can leave a hanging transaction.
        "transaction.partition.verification.enable=false",
        "group.initial.rebalance.delay.ms=0",
    ]
    with node(rig, "console", bootstrap, http, settings):
        fill(rig, rig.broker.binary, bootstrap)
        browse(rig, packages, "console.js", f"http://localhost:{http}", bootstrap, registry, rig.broker.binary)


def login(rig, packages):
    port, users, http = free_ports(3)
    bootstrap = f"127.0.0.1:{port}"
    module = "org.apache.kafka.common.security.plain.PlainLoginModule"
    settings = [
        f"listeners=LOCAL://{bootstrap},USERS://127.0.0.1:{users}",
        "listener.security.protocol.map=LOCAL:PLAINTEXT,USERS:SASL_PLAINTEXT",
        "inter.broker.listener.name=LOCAL",
        "sasl.enabled.mechanisms=PLAIN",
        f'listener.name.users.plain.sasl.jaas.config={module} required user_alice="secret";',
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users=User:ANONYMOUS",
    ]
    with node(rig, "login", bootstrap, http, settings):
        kalda, server = rig.broker.binary, ["--bootstrap-server", bootstrap]
        for topic in ["orders.eu", "secret"]:
            rig.call([kalda, "topics", *server, "--create", "--topic", topic])
        rig.call([kalda, "console-producer", *server, "--topic", "orders.eu"], stdin="first order\n")
        rig.call([kalda, "acls", "grant", *server, "--user", "alice", "--role", "reader", "--prefix", "orders."])
        browse(rig, packages, "console_login.js", f"http://localhost:{http}")


def node(rig, name, bootstrap, http, settings):
    """Starts a node with a console."""
    directory = pathlib.Path(rig.directory) / name
    directory.mkdir()
    settings = [*settings, f"metrics.listener=localhost:{http}", f"log.dirs={directory / 'data'}"]
    command = [rig.broker.binary, "start", *(part for setting in settings for part in ("--override", setting))]
    return started(command, directory, bootstrap)


def browse(rig, packages, script, *arguments):
    command, environment = browser(rig, packages, script, *arguments)
    return rig.call(command, env=environment)


def browser(rig: Rig, packages: Sequence[str], script: str, *arguments: object) -> tuple[list[str], dict[str, str]]:
    """The command and the variables that run a script with Chromium."""
    modules = rig.cache.node(packages) / "node_modules"
    environment = {"NODE_PATH": str(modules), "KAFKAJS_NO_PARTITIONER_WARNING": "1", "SCREENSHOTS": os.environ.get("SCREENSHOTS", "")}
    return [str(part) for part in ["node", ROOM / "clients/node" / script, *arguments, rig.cache.program("chromium")]], environment


def fill(rig, kalda, bootstrap):
    """A topic with JSON, and a group that has read a part of it."""
    server = ["--bootstrap-server", bootstrap]
    for topic, partitions in [("orders", 3), ("payments", 1), ("clicks.eu", 12)]:
        rig.call([kalda, "topics", *server, "--create", "--topic", topic, "--partitions", partitions])
    states = ["paid", "open", "refunded", "paid"]
    orders = "".join(
        f'customer-{number % 37}\t{{"order":{number},"state":"{states[number % 4]}","total":{number * 7 % 400 + 0.5},'
        f'"items":[{{"sku":"K-{number % 9}","count":{number % 3 + 1}}}],"note":"<b>bold</b>"}}\n'
        for number in range(400)
    )
    producer = [kalda, "console-producer", *server, "--topic", "orders", "--property", "parse.key=true"]
    rig.call(producer, stdin=orders)
    consumer = [kalda, "console-consumer", *server, "--topic", "orders", "--group", "billing", "--from-beginning"]
    read = rig.call([*consumer, "--max-messages", 150]).stdout
    expect(len(re.findall("order", read)) >= 150, f"the group read too little:\n{read}")
