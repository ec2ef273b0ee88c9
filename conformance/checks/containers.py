"""Starts Kalda with the environment variables of container images, as in compose files."""
import pathlib
import tempfile

from fixtures.broker import free_ports, started
from fixtures.check import Check, expect, expect_contains

from .kcat_client import kcat

# Clients connect to the first port, `host` in the values. `inside` is for other containers,
# `quorum` for controllers.
ENVIRONMENTS = {
    "apache/kafka, one node": {
        "KAFKA_NODE_ID": "1",
        "KAFKA_PROCESS_ROLES": "broker,controller",
        "KAFKA_LISTENERS": "PLAINTEXT://127.0.0.1:{host},CONTROLLER://127.0.0.1:{quorum}",
        "KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://127.0.0.1:{host}",
        "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
        "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
        "KAFKA_CONTROLLER_QUORUM_VOTERS": "1@127.0.0.1:{quorum}",
        "KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR": "1",
        "KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR": "1",
        "KAFKA_TRANSACTION_STATE_LOG_MIN_ISR": "1",
        "KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS": "0",
        "KAFKA_NUM_PARTITIONS": "3",
    },
    "two listeners, for containers and for the host": {
        "CLUSTER_ID": "4L6g3nShT-eMCtK--X86sw",
        "KAFKA_NODE_ID": "1",
        "KAFKA_PROCESS_ROLES": "broker,controller",
        "KAFKA_LISTENERS": "CONTROLLER://:{quorum},PLAINTEXT_HOST://:{host},PLAINTEXT://:{inside}",
        "KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT_HOST://localhost:{host},PLAINTEXT://broker:{inside}",
        "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT",
        "KAFKA_INTER_BROKER_LISTENER_NAME": "PLAINTEXT",
        "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
        "KAFKA_CONTROLLER_QUORUM_VOTERS": "1@localhost:{quorum}",
        "KAFKA_NUM_PARTITIONS": "3",
    },
    "only advertised listeners": {
        "KAFKA_NODE_ID": "1",
        "KAFKA_ADVERTISED_LISTENERS": "PLAINTEXT://localhost:{host}",
        "KAFKA_NUM_PARTITIONS": "3",
    },
    "bitnami/kafka": {
        "KAFKA_CFG_NODE_ID": "0",
        "KAFKA_CFG_PROCESS_ROLES": "controller,broker",
        "KAFKA_CFG_LISTENERS": "PLAINTEXT://:{host},CONTROLLER://:{quorum}",
        "KAFKA_CFG_ADVERTISED_LISTENERS": "PLAINTEXT://:{host}",
        "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP": "CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT",
        "KAFKA_CFG_CONTROLLER_QUORUM_VOTERS": "0@localhost:{quorum}",
        "KAFKA_CFG_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
        "KAFKA_CFG_NUM_PARTITIONS": "3",
        "ALLOW_PLAINTEXT_LISTENER": "yes",
    },
}

# Settings that Kalda does not support and must therefore refuse. SASL_PLAINTEXT alone means Kerberos.
PROTECTED = {
    "KAFKA_AUTHORIZER_CLASS_NAME": "com.example.Authorizer",
    "KAFKA_SUPER_USERS": "User:admin",
    "KAFKA_CREATE_TOPIC_POLICY_CLASS_NAME": "com.example.Policy",
    "KAFKA_CLIENT_USERS": "alice",
    "KAFKA_LISTENERS": "SASL_PLAINTEXT://:9092",
}


def checks():
    for name in ENVIRONMENTS:
        yield Check("environment", name, serves(name), needs_binary=True)
    yield Check("environment", "unsupported security settings are refused", refuses, needs_binary=True)


def serves(name):
    def work(rig):
        host, inside, quorum = free_ports(3)
        environment = {key: value.format(host=host, inside=inside, quorum=quorum) for key, value in ENVIRONMENTS[name].items()}
        with tempfile.TemporaryDirectory(dir=rig.directory) as directory:
            environment["KAFKA_LOG_DIRS"] = f"{directory}/data"
            with started([rig.broker.binary, "start"], directory, f"127.0.0.1:{host}", environment):
                client = Client(rig.cache, rig.call, f"127.0.0.1:{host}")
                kcat(client, "-P", "-t", "t", "-p", "2", stdin="one\ntwo\n")
                read = kcat(client, "-C", "-t", "t", "-p", "2", "-o", "beginning", "-e", "-q")
                expect(read == "one\ntwo\n", f"consumed:\n{read}")
                expect_contains(kcat(client, "-L", "-t", "t"), 'topic "t" with 3 partitions')
            output = (pathlib.Path(directory) / "broker.log").read_text()
            expect("WARN `" not in output, f"there is an unknown setting:\n{output}")

    return work


class Client:
    """The parameters of kcat for a broker of this check."""

    def __init__(self, cache, call, bootstrap):
        self.cache, self.call, self.bootstrap = cache, call, bootstrap


def refuses(rig):
    for name, value in PROTECTED.items():
        with tempfile.TemporaryDirectory(dir=rig.directory) as directory:
            environment = {name: value, "KAFKA_LOG_DIRS": f"{directory}/data"}
            done = rig.call([rig.broker.binary, "start"], env=environment, check=False)
            expect(done.returncode == 1, f"{name}={value} ended with {done.returncode}")
            expect(done.stderr.count("\n") == 1, f"{name}={value} is not refused in one line:\n{done.stderr}")
            expect(not (pathlib.Path(directory) / "data").exists(), f"{name}={value} left a directory")
