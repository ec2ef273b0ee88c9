"""Clients that log in over TLS. `kalda secure` creates the certificates and the settings of the broker."""
import contextlib
import functools
import pathlib
import tempfile

from fixtures.broker import free_ports, started
from fixtures.cache import ROOM
from fixtures.check import Check, expect, expect_contains, full
from fixtures.issuer import AUDIENCE, SECRET, issuing

from .java_clients import java
from .kafka_tools import CLASSES

USER, PASSWORD = "bob", "bobs-secret"
PLAIN_PASSWORD = "admins-secret"
PLAIN_MODULE = "org.apache.kafka.common.security.plain.PlainLoginModule"
MECHANISMS = ("PLAIN", "SCRAM-SHA-512", "OAUTHBEARER")


class Secured:
    """A protected node, its files, and Apache Kafka's tools with the settings of the administrator."""

    def __init__(self, rig, directory, bootstrap, nodes, issuer, tools):
        self.rig, self.directory, self.bootstrap, self.nodes, self.issuer = rig, directory, bootstrap, nodes, issuer
        self.jars = rig.cache.kafka_jars(tools)
        self.settings = directory / "secure/client.properties"
        self.ca = directory / "secure/ca.pem"

    def tool(self, name, *arguments, settings=None, stdin="", env=None, check=True):
        settings = ["--command-config", settings or self.settings]
        return self.rig.call([*java(self.jars), CLASSES[name], "--bootstrap-server", self.bootstrap, *settings, *arguments], stdin=stdin, env=env, check=check)

    def account(self, mechanism):
        """The environment of a client that logs in: with PLAIN as the administrator, otherwise as the user."""
        account = {"CONFORMANCE_MECHANISM": mechanism, "CONFORMANCE_CA": str(self.ca), "CONFORMANCE_USER": USER, "CONFORMANCE_PASSWORD": PASSWORD}
        if mechanism == "PLAIN":
            return {**account, "CONFORMANCE_USER": "admin", "CONFORMANCE_PASSWORD": PLAIN_PASSWORD}
        self.user()
        if mechanism == "OAUTHBEARER":
            account |= {"CONFORMANCE_PASSWORD": SECRET, "CONFORMANCE_TOKEN": self.issuer.token(USER), "CONFORMANCE_ISSUER": f"{self.issuer.url}/token"}
        return account

    @functools.cache
    def user(self, tool=None):
        """Creates a user with a SCRAM password who may use all topics and groups whose names begin with c. Kalda's
        tools do it unless `tool` runs those of Apache Kafka, which take a second each.
        """
        tool = tool or self.kalda
        tool("kafka-configs", "--alter", "--entity-type", "users", "--entity-name", USER, "--add-config", f"SCRAM-SHA-512=[password={PASSWORD}]")
        for resource in (["--topic", "c"], ["--group", "c"]):
            tool("kafka-acls", "--add", "--allow-principal", f"User:{USER}", "--operation", "All", "--resource-pattern-type", "prefixed", *resource)

    def kalda(self, name, *arguments):
        settings = ["--bootstrap-server", self.bootstrap, "--command-config", self.settings]
        self.rig.call([self.rig.broker.binary, name.removeprefix("kafka-"), *settings, *arguments])


@contextlib.contextmanager
def secured(rig, tools):
    with tempfile.TemporaryDirectory(dir=rig.directory) as directory:
        directory = pathlib.Path(directory)
        client, node, controller, plain, issuer = free_ports(5)
        rig.call([rig.broker.binary, "secure", "--dir", directory / "secure", "--hosts", "localhost"])
        listeners = f"CLIENT://localhost:{client},NODE://localhost:{node},CONTROLLER://localhost:{controller},PLAIN://localhost:{plain}"
        overrides = [
            f"listeners={listeners}",
            f"advertised.listeners={listeners}",
            "listener.security.protocol.map=CLIENT:SASL_SSL,NODE:SSL,CONTROLLER:SSL,PLAIN:PLAINTEXT",
            f"controller.quorum.voters=1@localhost:{controller}",
            f"log.dirs={directory / 'data'}",
            "group.initial.rebalance.delay.ms=0",
            "offsets.topic.replication.factor=1",
            "delegation.token.secret.key=shared",
            f"allowed.locations={directory / 'other'}",
            f"sasl.enabled.mechanisms={','.join(MECHANISMS)}",
            f'listener.name.client.plain.sasl.jaas.config={PLAIN_MODULE} required user_admin="{PLAIN_PASSWORD}";',
            "metrics.listener=",
            f"sasl.oauthbearer.jwks.endpoint.url=http://localhost:{issuer}/keys",
            f"sasl.oauthbearer.expected.issuer=http://localhost:{issuer}",
            f"sasl.oauthbearer.expected.audience={AUDIENCE}",
            f"org.apache.kafka.sasl.oauthbearer.allowed.urls=http://localhost:{issuer}/keys",
        ]
        command = [rig.broker.binary, "start", str(directory / "secure/localhost.properties")]
        command += [part for override in overrides for part in ("--override", override)]
        with issuing(directory, issuer) as tokens, started(command, directory, f"localhost:{plain}", {"CLUSTER_ID": "4L6g3nShT-eMCtK--X86sw"}):
            yield Secured(rig, directory, f"localhost:{client}", f"localhost:{node}", tokens, tools)


def checks(tools, sarama, kafka_go, franz, kafkajs, python):
    def check(client, what, work):
        def run(rig):
            with secured(rig, tools) as broker:
                work(rig, broker)

        return Check(client, f"SASL_SSL: {what}", run, needs_binary=True)

    yield from full([
        check(f"kafka tools {tools}", "users, ACLs, refusals, console clients", kafka_tools),
        check(f"kafka tools {tools}", "a client certificate instead of a login", client_certificate),
        check(f"kafka tools {tools}", "delegation tokens", delegation_tokens),
        check(f"kafka tools {tools}", "a new key store for a running node", new_key_store),
        check(f"kafka tools {tools}", "OAUTHBEARER with a token from an issuer", token_of_an_issuer),
    ])
    every = ", ".join(MECHANISMS)
    yield check(f"franz-go {franz}", f"{every}, a wrong password", franz_go(franz))
    yield check(f"kafkajs {kafkajs}", f"{every}, a wrong password", kafkajs_client(kafkajs))
    for version in sarama:
        former = ("github.com/IBM/sarama", "github.com/Shopify/sarama") if version == "1.29.0" else None
        for name in ("sync", "group"):
            yield check(f"sarama {version}", f"{every}, {name}", go("sarama", former, version, MECHANISMS, name, "default"))
    for version in kafka_go:
        # It has no OAUTHBEARER.
        yield check(f"kafka-go {version}", "PLAIN, SCRAM-SHA-512, writer and group reader", go("kafkago", None, version, MECHANISMS[:2], "secure"))
    for package, version in python:
        yield check(f"{package} {version}", every, python_client(package, version))


def go(program, module_path, version, mechanisms, *arguments):
    def work(rig, broker):
        binary = rig.cache.go(program, module_path, version)
        for mechanism in mechanisms:
            topic = rig.topic("conformance-secure")
            if program == "kafkago":
                # Its writer does not create topics.
                broker.kalda("kafka-topics", "--create", "--topic", topic)
            rig.call([binary, broker.bootstrap, topic, *arguments], env=broker.account(mechanism))

    return work


def python_client(package, version):
    def work(rig, broker):
        python = rig.cache.python([f"{package}=={version}"])
        for mechanism in MECHANISMS:
            rig.call([python, "-B", ROOM / "clients/python/secure.py", broker.bootstrap, rig.topic("conformance-python"), package], env=broker.account(mechanism))

    return work


def franz_go(version):
    def work(rig, broker):
        binary = rig.cache.go("franz", None, version)
        for mechanism in MECHANISMS:
            rig.call([binary, broker.bootstrap, rig.topic("conformance-franz")], env=broker.account(mechanism))

    return work


def kafkajs_client(version):
    def work(rig, broker):
        directory = rig.cache.node([f"kafkajs@{version}"])
        for mechanism in MECHANISMS:
            environment = {**broker.account(mechanism), "KAFKAJS_NO_PARTITIONER_WARNING": "1"}
            rig.call(["node", ROOM / "clients/node/secure.js", broker.bootstrap, rig.topic("conformance-kafkajs")], cwd=directory, env=environment)

    return work


def token_of_an_issuer(rig, broker):
    broker.user()
    own, url = rig.topic("conformance-java"), f"{broker.issuer.url}/token"
    settings = broker.directory / "issuer.properties"
    lines = [
        "security.protocol=SASL_SSL",
        "sasl.mechanism=OAUTHBEARER",
        "sasl.login.callback.handler.class=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginCallbackHandler",
        "sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;",
        f"sasl.oauthbearer.token.endpoint.url={url}",
        f"sasl.oauthbearer.client.credentials.client.id={USER}",
        f"sasl.oauthbearer.client.credentials.client.secret={SECRET}",
        f"ssl.truststore.type=PEM\nssl.truststore.location={broker.ca}",
    ]
    settings.write_text("\n".join(lines))
    allowed = {"JAVA_TOOL_OPTIONS": f"-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls={url}"}
    broker.tool("kafka-topics", "--create", "--topic", own, settings=settings, env=allowed)
    broker.tool("kafka-console-producer", "--topic", own, settings=settings, stdin="one\n", env=allowed)
    read = broker.tool("kafka-console-consumer", "--topic", own, "--from-beginning", "--max-messages", "1", settings=settings, env=allowed).stdout
    expect(read == "one\n", f"consumed {read!r}")


def client_certificate(rig, broker):
    """The listener of the nodes accepts clients with a certificate of the CA, and no others."""
    settings = broker.directory / "certificate.properties"
    trust = f"security.protocol=SSL\nssl.truststore.type=PEM\nssl.truststore.location={broker.ca}\n"
    store = f"ssl.keystore.type=PEM\nssl.keystore.location={broker.directory / 'secure/localhost.pem'}\n"
    command = [*java(broker.jars), CLASSES["kafka-topics"], "--bootstrap-server", broker.nodes, "--command-config", settings, "--list"]
    settings.write_text(trust + store)
    broker.tool("kafka-topics", "--create", "--topic", "seen")
    listed = rig.call(command).stdout.split()
    expect("seen" in listed, f"the topics are {listed}")
    settings.write_text(trust)
    expect_refused(rig, command)
    settings.write_text(trust + store.replace(str(broker.directory / "secure/localhost.pem"), str(expired(rig, broker))))
    expect_refused(rig, command)


def expect_refused(rig, command):
    refused = rig.call(command, check=False)
    expect_contains(refused.stdout + refused.stderr, "SslAuthenticationException")


def expired(rig, broker):
    """A key and a certificate of the CA that ended yesterday."""
    key, request, both = (broker.directory / f"expired.{kind}" for kind in ("key", "csr", "pem"))
    rig.call(["openssl", "req", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=kalda-node", "-keyout", key, "-out", request])
    signed = rig.call(["openssl", "x509", "-req", "-in", request, "-CA", broker.ca, "-CAkey", broker.directory / "secure/ca.key", "-days", "-1"])
    both.write_text(key.read_text() + signed.stdout)
    return both


def delegation_tokens(rig, broker):
    broker.user()
    created = broker.tool("kafka-delegation-tokens", "--create", "--max-life-time-period", "-1", "--renewer-principal", f"User:{USER}").stdout
    token, hmac = created.strip().splitlines()[-1].split()[:2]
    settings = broker.directory / "token.properties"
    login = f'org.apache.kafka.common.security.scram.ScramLoginModule required username="{token}" password="{hmac}" tokenauth="true";'
    settings.write_text(f"security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config={login}\nssl.truststore.type=PEM\nssl.truststore.location={broker.ca}\n")
    broker.tool("kafka-topics", "--create", "--topic", "with-token", settings=settings)
    # Without an owner, the tool of Kafka 4.4 requests the tokens of no owner.
    described = broker.tool("kafka-delegation-tokens", "--describe", "--owner-principal", "User:admin").stdout
    expect_contains(described, "Total number of tokens : 1", token)
    broker.tool("kafka-delegation-tokens", "--renew", "--renew-time-period", "-1", "--hmac", hmac)
    broker.tool("kafka-delegation-tokens", "--expire", "--expiry-time-period", "-1", "--hmac", hmac)
    refused = broker.tool("kafka-topics", "--list", settings=settings, check=False)
    expect_contains(refused.stdout + refused.stderr, "SaslAuthenticationException")


def new_key_store(rig, broker):
    """Another CA, which clients must trust from then on."""
    other = broker.directory / "other"
    rig.call([rig.broker.binary, "secure", "--dir", other, "--hosts", "localhost"])
    change = f"listener.name.client.ssl.keystore.location={other / 'localhost.pem'}"
    broker.tool("kafka-configs", "--alter", "--entity-type", "brokers", "--entity-name", "1", "--add-config", change)
    settings = broker.directory / "other.properties"
    settings.write_text(broker.settings.read_text().replace(str(broker.ca), str(other / "ca.pem")))
    described = broker.tool("kafka-configs", "--describe", "--entity-type", "brokers", "--entity-name", "1", settings=settings).stdout
    expect_contains(described, change)


def kafka_tools(rig, broker):
    broker.user(broker.tool)
    settings = broker.directory / "bob.properties"
    login = f'org.apache.kafka.common.security.scram.ScramLoginModule required username="{USER}" password="{PASSWORD}";'
    settings.write_text(f"security.protocol=SASL_SSL\nsasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config={login}\nssl.truststore.type=PEM\nssl.truststore.location={broker.ca}\n")
    described = broker.tool("kafka-configs", "--describe", "--entity-type", "users", "--entity-name", USER).stdout
    expect_contains(described, "SCRAM-SHA-512=iterations=4096")
    expect_contains(broker.tool("kafka-acls", "--list").stdout, "resourceType=GROUP, name=c, patternType=PREFIXED", f"principal=User:{USER}")
    own, other = rig.topic("own"), "other"
    for topic in (own, other):
        broker.tool("kafka-topics", "--create", "--topic", topic)
    listed = broker.tool("kafka-topics", "--list", settings=settings).stdout.split()
    expect(listed == [own], f"the user sees {listed}")
    refused = broker.tool("kafka-topics", "--delete", "--topic", other, settings=settings, check=False)
    expect(refused.returncode == 1, f"the deletion of another topic ended with {refused.returncode}")
    broker.tool("kafka-console-producer", "--topic", own, settings=settings, stdin="one\n")
    read = broker.tool("kafka-console-consumer", "--topic", own, "--from-beginning", "--max-messages", "1", settings=settings).stdout
    expect(read == "one\n", f"consumed {read!r}")
    settings.write_text(settings.read_text().replace(PASSWORD, "wrong"))
    refused = broker.tool("kafka-topics", "--list", settings=settings, check=False)
    expect_contains(refused.stdout + refused.stderr, "invalid credentials with SASL mechanism SCRAM-SHA-512")
