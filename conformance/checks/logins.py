"""Clients log in with the certificates, keys and accounts that people make for Kafka.

`certificates/*.sh` make them as different instructions do. The accounts are in a JAAS file that `KAFKA_OPTS` names.
"""
import contextlib
import functools
import os
import pathlib
import subprocess
import tempfile
import time

from fixtures.broker import free_ports
from fixtures.cache import ROOM
from fixtures.check import Check, Failed, expect
from fixtures.jvm import OLD_JAVA_RELEASE, old_java

from .java_clients import java

PLAIN, SCRAM = "org.apache.kafka.common.security.plain.PlainLoginModule", "org.apache.kafka.common.security.scram.ScramLoginModule"
ACCOUNTS = f"""
// The nodes log in to each other as admin.
KafkaServer {{
  {PLAIN} required
  username="admin"
  password="admin-1"
  user_admin="admin-1"
  user_alice="alice-1";
  {SCRAM} required;
}};
KafkaClient {{ {PLAIN} required username="alice" password="alice-1"; }};
"""
MECHANISMS = ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512")
INSTRUCTIONS = ("documentation", "pkcs12", "pem", "intermediate", "self-signed")
# Those with stores for Java only.
STORES = ("documentation", "pkcs12", "self-signed")
# Go's clients accept only alternative names.
WITH_NAMES = ("pem", "intermediate", "self-signed")

# Old releases are under test, beside the newest ones.
JAVA = ("0.10.2.2", "1.1.1", "2.8.2", "3.9.2", "4.4.0")
OLD_CONFLUENT_KAFKA = ("2.0.2", "2.5.3")
SARAMA = ("1.29.0", "1.63.0")


class Secured:
    """Nodes with TLS for clients with a certificate, and SASL with and without TLS."""

    def __init__(self, rig, directory, nodes):
        self.rig, self.directory, self.nodes = rig, directory, nodes
        self.tls, self.login, self.clear = (",".join(f"localhost:{node[at]}" for node in nodes) for at in range(3))
        self.ca, self.certificate, self.key = (directory / name for name in ("ca.pem", "client.crt", "client.key"))

    def kalda(self, tool, *arguments):
        """A tool with the client's certificate."""
        settings = self.directory / "admin.properties"
        settings.write_text("security.protocol=SSL\n" + (self.directory / "client.properties").read_text())
        return self.rig.call([self.rig.broker.binary, tool, "--bootstrap-server", self.tls, "--command-config", settings, *arguments])


def make_certificates(instruction, directory):
    script = ROOM / f"data/certificates/{instruction}.sh"
    made = subprocess.run(["sh", "-e", script], cwd=directory, capture_output=True, text=True)
    expect(made.returncode == 0, f"{script.name}: {made.stderr}")


def command(binary, directory, number, nodes):
    tls, login, clear, controller = nodes[number]
    listeners = f"TLS://localhost:{tls},LOGIN://localhost:{login},CLEAR://localhost:{clear},CONTROLLER://localhost:{controller}"
    settings = directory / f"node-{number}.properties"
    settings.write_text(
        f"node.id={number + 1}\n"
        "process.roles=broker,controller\n"
        f"listeners={listeners}\n"
        "listener.security.protocol.map=TLS:SSL,LOGIN:SASL_SSL,CLEAR:SASL_PLAINTEXT,CONTROLLER:SSL\n"
        "inter.broker.listener.name=LOGIN\n"
        "sasl.mechanism.inter.broker.protocol=PLAIN\n"
        "controller.listener.names=CONTROLLER\n"
        f"controller.quorum.voters={','.join(f'{other + 1}@localhost:{ports[3]}' for other, ports in enumerate(nodes))}\n"
        "ssl.client.auth=required\n"
        f"sasl.enabled.mechanisms={','.join(MECHANISMS)}\n"
        f"offsets.topic.replication.factor={len(nodes)}\n"
        f"default.replication.factor={len(nodes)}\n"
        f"log.dirs={directory / f'data-{number}'}\n"
        "metrics.listener=\n" + (directory / "server.properties").read_text()
    )
    return [binary, "start", settings]


@contextlib.contextmanager
def secured(rig, instruction, count=1):
    with tempfile.TemporaryDirectory(dir=rig.directory) as directory:
        directory = pathlib.Path(directory)
        make_certificates(instruction, directory)
        (directory / "jaas.conf").write_text(ACCOUNTS)
        ports = free_ports(4 * count)
        nodes = [ports[4 * at : 4 * at + 4] for at in range(count)]
        with contextlib.ExitStack() as running:
            secured = Secured(rig, directory, nodes)
            secured.start = lambda number: running.enter_context(started(rig.broker.binary, directory, number, nodes))
            secured.processes = [secured.start(number) for number in range(count)]
            for mechanism in MECHANISMS[1:]:
                user = ("--entity-type", "users", "--entity-name", "alice", "--add-config", f"{mechanism}=[password=alice-1]")
                retried(functools.partial(secured.kalda, "configs", "--alter", *user))
            yield secured


@contextlib.contextmanager
def started(binary, directory, number, nodes):
    """A node. It may have no quorum yet, so the caller must retry."""
    variables = {"CLUSTER_ID": "4L6g3nShT-eMCtK--X86sw", "KAFKA_OPTS": f"-Xmx1g -Djava.security.auth.login.config={directory / 'jaas.conf'}"}
    with open(directory / f"node-{number}.log", "ab") as log:
        process = subprocess.Popen(command(binary, directory, number, nodes), stdout=log, stderr=log, env={**os.environ, **variables})
    try:
        yield process
    except Failed as failed:
        raise Failed(f"{failed}\nnode {number + 1}:\n{(directory / f'node-{number}.log').read_text()[-2000:]}") from None
    finally:
        process.terminate()
        process.wait()


def retried(work, seconds=30):
    """Repeats a call until the nodes have found each other."""
    end = time.monotonic() + seconds
    while True:
        try:
            return work()
        except Failed:
            if time.monotonic() > end:
                raise
            time.sleep(0.5)


# How each client logs in: with a certificate if `mechanism` is None.


def java_client(version):
    def log_in(rig, to, bootstrap, topic, mechanism, password):
        lines = (to.directory / "client.properties").read_text()
        if mechanism:
            protocol = "SASL_PLAINTEXT" if bootstrap == to.clear else "SASL_SSL"
            module = PLAIN if mechanism == "PLAIN" else SCRAM
            lines += f'sasl.mechanism={mechanism}\nsasl.jaas.config={module} required username="alice" password="{password}";\n'
        else:
            protocol = "SSL"
        with tempfile.NamedTemporaryFile("w", dir=rig.directory, suffix=".properties") as settings:
            settings.write(f"security.protocol={protocol}\n{lines}")
            settings.flush()
            # Old releases use a package that Java no longer has.
            artifacts = [f"org.apache.kafka:kafka-clients:{version}", "javax.xml.bind:jaxb-api:2.3.1"]
            jars = rig.cache.jars(f"kafka-logins-{version}", artifacts)
            # Before 3.9.1, a login with SASL calls `Subject.getSubject`, which Java 23 and later refuse.
            is_old = tuple(map(int, version.split("."))) < (3, 9, 1)
            classes = rig.cache.compiled("logins", version, jars, OLD_JAVA_RELEASE)
            start = java(jars, classes, launcher=old_java(rig.cache) if is_old else None)
            return rig.call([*start, "Login", bootstrap, topic, settings.name], check=False)

    return log_in


def librdkafka(to, bootstrap, mechanism, password):
    if not mechanism:
        return {"security.protocol": "SSL", "ssl.ca.location": to.ca, "ssl.certificate.location": to.certificate, "ssl.key.location": to.key}
    account = {"sasl.mechanism": mechanism, "sasl.username": "alice", "sasl.password": password}
    if bootstrap == to.clear:
        return {"security.protocol": "SASL_PLAINTEXT", **account}
    return {"security.protocol": "SASL_SSL", "ssl.ca.location": to.ca, **account}


def kcat(rig, to, bootstrap, topic, mechanism, password):
    settings = {**librdkafka(to, bootstrap, mechanism, password), "message.timeout.ms": 20_000}
    options = [part for name, value in settings.items() for part in ("-X", f"{name}={value}")]
    return rig.call([rig.cache.program("kcat"), "-b", bootstrap, *options, "-P", "-t", topic], stdin="v\n", check=False)


def confluent_kafka(version):
    def log_in(rig, to, bootstrap, topic, mechanism, password):
        python = rig.cache.python([f"confluent-kafka=={version}"])
        settings = [f"{name}={value}" for name, value in librdkafka(to, bootstrap, mechanism, password).items()]
        return rig.call([python, "-B", ROOM / "clients/python/librdkafka.py", bootstrap, topic, *settings], check=False)

    return log_in


def environment(to, mechanism, password):
    """For the programs in Go and JavaScript."""
    account = {"CONFORMANCE_CA": str(to.ca)}
    if mechanism:
        return {**account, "CONFORMANCE_MECHANISM": mechanism, "CONFORMANCE_USER": "alice", "CONFORMANCE_PASSWORD": password}
    return {**account, "CONFORMANCE_MECHANISM": "", "CONFORMANCE_CERTIFICATE": str(to.certificate), "CONFORMANCE_KEY": str(to.key)}


def go_client(program, module_path, version, *arguments):
    def log_in(rig, to, bootstrap, topic, mechanism, password):
        binary = rig.cache.go(program, module_path, version)
        return rig.call([binary, bootstrap, topic, *arguments], env=environment(to, mechanism, password), check=False)

    return log_in


def kafkajs(version):
    def log_in(rig, to, bootstrap, topic, mechanism, password):
        directory = rig.cache.node([f"kafkajs@{version}"])
        variables = {**environment(to, mechanism, password), "KAFKAJS_NO_PARTITIONER_WARNING": "1"}
        return rig.call(["node", ROOM / "clients/node/secure.js", bootstrap, topic], cwd=directory, env=variables, check=False)

    return log_in


def clients(franz, kafkajs_version, confluent):
    """Name, function, mechanisms, the instructions whose certificates it accepts, and whether it also logs in without TLS."""
    for version in JAVA:
        # PEM came with release 2.7.
        has_pem = tuple(map(int, version.split(".")[:2])) >= (2, 7)
        yield f"kafka-clients {version}", java_client(version), MECHANISMS, INSTRUCTIONS if has_pem else STORES, True
    yield "kcat", kcat, MECHANISMS, INSTRUCTIONS, True
    for version in (*OLD_CONFLUENT_KAFKA, confluent):
        yield f"confluent-kafka {version}", confluent_kafka(version), MECHANISMS, INSTRUCTIONS, True
    for version in SARAMA:
        former = ("github.com/IBM/sarama", "github.com/Shopify/sarama") if version == "1.29.0" else None
        yield f"sarama {version}", go_client("sarama", former, version, "sync", "default"), ("PLAIN", "SCRAM-SHA-512"), WITH_NAMES, False
    yield f"franz-go {franz}", go_client("franz", None, franz), ("PLAIN", "SCRAM-SHA-512"), WITH_NAMES, False
    yield f"kafkajs {kafkajs_version}", kafkajs(kafkajs_version), MECHANISMS, INSTRUCTIONS, False


def everything(log_in, mechanisms, has_clear):
    """A client logs in with its certificate and each mechanism, and not with a wrong password."""

    def attempt(rig, to, bootstrap, mechanism, password):
        # Some programs check the offset of their first record.
        topic = rig.topic("login")
        to.kalda("topics", "--create", "--topic", topic)
        return log_in(rig, to, bootstrap, topic, mechanism, password)

    def work(rig, to):
        ways = [(to.tls, None), *((to.login, mechanism) for mechanism in mechanisms)]
        ways += [(to.clear, mechanism) for mechanism in mechanisms if has_clear]
        for bootstrap, mechanism in ways:
            done = attempt(rig, to, bootstrap, mechanism, "alice-1")
            expect(done.returncode == 0, f"{mechanism or 'certificate'} at {bootstrap}:\n{done.stdout}{done.stderr}")
        done = attempt(rig, to, to.login, mechanisms[-1], "wrong")
        expect(done.returncode != 0, "a wrong password is accepted")

    return work


def restarts(rig, to):
    """Each node restarts twice, while clients write to the others."""
    topic = rig.topic("restarts")
    retried(lambda: to.kalda("topics", "--create", "--topic", topic, "--partitions", "3"))
    sent = 0
    for _ in range(2):
        for number, process in enumerate(to.processes):
            process.terminate()
            process.wait()
            for mechanism in MECHANISMS:
                done = kcat(rig, to, to.login, topic, mechanism, "alice-1")
                expect(done.returncode == 0, f"{mechanism} without node {number + 1}:\n{done.stderr}")
                sent += 1
            to.processes[number] = to.start(number)
            retried(functools.partial(complete, to, topic))
    offsets = to.kalda("get-offsets", "--topic", topic).stdout
    found = sum(int(line.rsplit(":", 1)[1]) for line in offsets.split())
    expect(found == sent, f"{found} records of {sent}")


def complete(to, topic):
    missing = to.kalda("topics", "--describe", "--topic", topic, "--under-replicated-partitions").stdout
    expect(not missing.strip(), missing)


def check(client, what, instruction, work, count=1):
    def run(rig):
        with secured(rig, instruction, count) as to:
            work(rig, to)

    return Check(client, what, run, needs_binary=True)


def checks():
    """The usual case, for every run of the suite."""
    yield check("kcat", "certificates as in Kafka's documentation, accounts in a JAAS file", "documentation", everything(kcat, MECHANISMS, True))


def matrix(franz, kafkajs_version, confluent):
    for name, log_in, mechanisms, instructions, has_clear in clients(franz, kafkajs_version, confluent):
        for instruction in instructions:
            yield check(name, f"certificates/{instruction}.sh", instruction, everything(log_in, mechanisms, has_clear))
    for instruction in INSTRUCTIONS:
        yield check("kcat", f"certificates/{instruction}.sh, three nodes restart twice", instruction, restarts, 3)
