"""A pod of Strimzi's operator: its files, Secrets, probes and requests, with the image in place of Strimzi's own."""
import re
import shutil
import time

from fixtures.cache import ROOM
from fixtures.check import Failed, expect, expect_contains

FILES = ROOM / "data/strimzi"
HOST = "shop-all-0.shop-kafka-brokers.apps.svc"
# The client settings of the operator, and of two users.
TLS = "security.protocol=SSL\nssl.truststore.type=PEM\nssl.truststore.location=/files/cluster-ca.crt\nssl.keystore.type=PEM\nssl.keystore.location=/files/{name}.pem\n"
SCRAM = 'security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username="bob" password="bob-secret";\n'


# What the operator writes for a node that is only a controller.
CONTROLLER = {
    "process.roles": "controller",
    "listeners": "CONTROLPLANE-9090://0.0.0.0:9090",
    "advertised.listeners": f"CONTROLPLANE-9090://{HOST}:9090",
    "listener.security.protocol.map": "CONTROLPLANE-9090:SSL",
}
OF_BROKERS = re.compile(r"inter\.broker\.listener\.name|broker\.rack|listener\.name\.(?!controlplane).*")


def settings(is_controller):
    lines = (FILES / "server.config").read_text().splitlines()
    both = dict(line.split("=", 1) for line in lines if "=" in line)
    if not is_controller:
        return both
    return {**{name: value for name, value in both.items() if not OF_BROKERS.fullmatch(name)}, **CONTROLLER}


class Pod:
    """A container with the node, and one that keeps its network during restarts."""

    def __init__(self, engine, image, home, settings):
        self.engine, self.home, self.settings = engine, home, settings
        self.network = engine.call("run", "--detach", "--add-host", f"{HOST}:127.0.0.1", image, "sleep", "600").split()[-1]
        process = engine.call("inspect", "--format", "{{.State.Pid}}", self.network).split()[-1]
        self.inside = ["nsenter", f"--net=/proc/{process}/ns/net"]
        mounts = {
            "account": "/var/run/secrets/kubernetes.io/serviceaccount:ro",
            "config": "/opt/kafka/custom-config:ro",
            "init": "/opt/kafka/init:ro",
            "data": "/var/lib/kafka/data-0",
            "files": "/files:ro",
        }
        volumes = [part for name, place in mounts.items() for part in ("--volume", f"{home / name}:{place}")]
        variables = ["KAFKA_JMX_EXPORTER_ENABLED=true", "KAFKA_CLUSTER_NAME=shop", "KUBERNETES_SERVICE_HOST=127.0.0.1", "KUBERNETES_SERVICE_PORT=6443"]
        environment = [part for pair in variables for part in ("--env", pair)]
        self.node = engine.call("run", "--detach", "--user", "1001:0", "--network", f"container:{self.network}", *volumes, *environment, image, "/opt/kafka/kafka_run.sh").split()[-1]

    def exec(self, *command, check=True):
        return self.engine.call("exec", self.node, *command, check=check)

    def tool(self, name, port, account, *arguments):
        to = "--bootstrap-controller" if port == 9090 else "--bootstrap-server"
        return self.exec(name, to, f"{HOST}:{port}", "--command-config", f"/files/{account}.properties", *arguments)

    def await_ready(self):
        end = time.monotonic() + 60
        while True:
            try:
                return self.exec("/opt/kafka/kafka_readiness.sh")
            except Failed as failed:
                expect(time.monotonic() < end, f"{failed}\n{self.engine.call('logs', self.node)}")
                time.sleep(0.2)

    def remove(self):
        for container in (self.node, self.network):
            self.engine.call("rm", "--force", "--time", "5", container)


def prepare(rig, home, wanted):
    for name in ("account", "config", "init", "data", "files"):
        (home / name).mkdir(parents=True)
    files, config = home / "files", home / "config"
    rig.call(["sh", "-e", FILES / "certificates.sh"], cwd=files)
    for name in ("operator", "client"):
        (files / f"{name}.pem").write_text((files / f"{name}.key").read_text() + (files / f"{name}.crt").read_text())
        (files / f"{name}.properties").write_text(TLS.format(name=name))
    (files / "bob.properties").write_text(SCRAM)
    for file in files.iterdir():
        file.chmod(0o644)
    (config / "server.config").write_text("".join(f"{name}={value}\n" for name, value in wanted.items()))
    (config / "cluster.id").write_text("-TVGzzZ8QxOwWbBQTPrBcA")
    (config / "metadata.version").write_text("4.3-IV0")
    (config / "agent.config").write_text("namespace=apps\nsslKeyStoreSecretName=shop-all-0\nsslTrustStoreSecretName=shop-cluster-ca-cert\n")
    (config / "log4j2.properties").write_text("rootLogger.level=INFO\n")
    (home / "init/rack.id").write_text("zone-a")
    shutil.copy(files / "cluster-ca.crt", home / "account/ca.crt")
    (home / "account/token").write_text("token-of-the-pod")
    # Volumes belong to the group that all pods of the operator have.
    (home / "data").chmod(0o775)


def controls(engine, image):
    def work(rig):
        home, wanted = engine.directory / "strimzi-controller", settings(is_controller=True)
        prepare(rig, home, wanted)
        pod = Pod(engine, image, home, wanted)
        try:
            with rig.running([*pod.inside, "python3", FILES / "server.py", home / "files"]):
                pod.await_ready()
                compare_settings(pod, 9090)
                status = pod.tool("kafka-metadata-quorum", 9090, "operator", "describe", "--status")
                expect(re.search(r"LeaderId: +0\n", status), f"it does not lead:\n{status}")
        finally:
            pod.remove()

    return work


def serves(engine, image):
    def work(rig):
        home, wanted = engine.directory / "strimzi", settings(is_controller=False)
        prepare(rig, home, wanted)
        pod = Pod(engine, image, home, wanted)
        try:
            with rig.running([*pod.inside, "python3", FILES / "server.py", home / "files"]):
                pod.await_ready()
                pod.exec("/opt/kafka/kafka_liveness.sh")
                ask_agent(rig, pod)
                compare_settings(pod, 9091)
                pod.tool("kafka-topics", 9091, "operator", "--create", "--topic", "orders")
                add_users(pod)
                engine.call("restart", "--time", "30", pod.node)
                pod.await_ready()
            for port, account in ((9092, "bob"), (9093, "client")):
                expect_contains(pod.tool("kafka-topics", port, account, "--list"), "orders")
            expect_contains(pod.exec("wget", "-q", "-O", "-", "http://127.0.0.1:9404/metrics"), "kafka_server_replicamanager_leadercount")
            output = engine.call("logs", pod.node)
            # The node may be faster than the server with the Secrets.
            warnings = [line for line in output.splitlines() if " WARN " in line and "trying again" not in line]
            expect(not warnings, "\n".join(warnings))
        finally:
            pod.remove()

    return work


def ask_agent(rig, pod):
    """The operator asks with its certificate. A client without one gets no response."""
    files = pod.home / "files"
    ask = [*pod.inside, "curl", "-sS", "--resolve", f"{HOST}:8443:127.0.0.1", "--cacert", files / "cluster-ca.crt", f"https://{HOST}:8443/v1/broker-state"]
    state = rig.call([*ask, "--cert", files / "operator.crt", "--key", files / "operator.key"]).stdout
    expect(state == '{"brokerState":3}', f"the agent responds with {state}")
    expect(rig.call(ask, check=False).returncode != 0, "the agent responds without a certificate")


def compare_settings(pod, port):
    """The operator restarts a node with other settings than in its file. It ignores those that Kafka does not know, and
    those with placeholders.
    """
    wanted = pod.settings
    described = pod.tool("kafka-configs", port, "operator", "--describe", "--all", "--entity-type", "brokers", "--entity-name", "0")
    found = dict(re.findall(r"^ +(\S+?)=(.*) sensitive=", described, re.MULTILINE))
    ignored = re.compile(r"listener\.name\..*|config\.providers\..*|super\.users|advertised\.listeners|broker\.rack")
    for name, value in wanted.items():
        expect(ignored.fullmatch(name) or found.get(name) == value, f"{name} is {found.get(name)} and not {value}")
    given = set(re.findall(r"^ +(\S+?)=.* synonyms=\{(?!DEFAULT_CONFIG|\})", described, re.MULTILINE))
    expect(given - set(wanted) == {"metrics.listener", "metrics.anonymous.enable"}, f"the node has other settings: {given - set(wanted)}")


def add_users(pod):
    pod.tool("kafka-configs", 9091, "operator", "--alter", "--entity-type", "users", "--entity-name", "bob", "--add-config", "SCRAM-SHA-512=[password=bob-secret]")
    for user in ("bob", "CN=alice"):
        pod.tool("kafka-acls", 9091, "operator", "--add", "--allow-principal", f"User:{user}", "--operation", "Describe", "--topic", "orders")
