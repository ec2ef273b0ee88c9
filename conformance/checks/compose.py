"""The variables, key stores and secrets of compose files for Kafka's images. Tools inside of the container log in."""
import time

from fixtures.check import expect, expect_contains

PASSWORD = "secret1"
COMMON = {
    "KAFKA_NODE_ID": "1",
    "KAFKA_PROCESS_ROLES": "broker,controller",
    "KAFKA_CONTROLLER_QUORUM_VOTERS": "1@localhost:9093",
    "KAFKA_CONTROLLER_LISTENER_NAMES": "CONTROLLER",
}
STORE = f"ssl.truststore.location={{place}}/kafka.truststore.jks\nssl.truststore.password={PASSWORD}\n"
KEYS = f"ssl.keystore.location={{place}}/kafka.keystore.jks\nssl.keystore.password={PASSWORD}\n"
PLAIN = 'sasl.mechanism=PLAIN\nsasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required username="{user}" password="{password}";\n'
SCRAM = PLAIN.replace("=PLAIN", "=SCRAM-SHA-512").replace("plain.Plain", "scram.Scram")
JAAS = """KafkaServer {
  org.apache.kafka.common.security.plain.PlainLoginModule required
  username="admin" password="admin-secret" user_admin="admin-secret" user_alice="alice-secret";
};
"""

# The place of the files, the variables, the command, and the settings of clients that must get in.
FILES = {
    "apache/kafka with SSL and client certificates": (
        "/etc/kafka/secrets",
        {
            **COMMON,
            "KAFKA_LISTENERS": "SSL://:9092,CONTROLLER://:9093",
            "KAFKA_ADVERTISED_LISTENERS": "SSL://localhost:9092",
            "KAFKA_INTER_BROKER_LISTENER_NAME": "SSL",
            "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "CONTROLLER:PLAINTEXT,SSL:SSL",
            "KAFKA_SSL_KEYSTORE_FILENAME": "kafka.keystore.jks",
            "KAFKA_SSL_KEYSTORE_CREDENTIALS": "password",
            "KAFKA_SSL_KEY_CREDENTIALS": "password",
            "KAFKA_SSL_TRUSTSTORE_FILENAME": "kafka.truststore.jks",
            "KAFKA_SSL_TRUSTSTORE_CREDENTIALS": "password",
            "KAFKA_SSL_CLIENT_AUTH": "required",
        },
        [],
        ["security.protocol=SSL\n" + STORE + KEYS],
    ),
    "confluentinc/cp-kafka with a JAAS file": (
        "/etc/kafka/secrets",
        {
            **COMMON,
            "CLUSTER_ID": "4L6g3nShT-eMCtK--X86sw",
            "KAFKA_ADVERTISED_LISTENERS": "SASL_PLAINTEXT://localhost:9092",
            "KAFKA_LISTENERS": "SASL_PLAINTEXT://:9092,CONTROLLER://:9093",
            "KAFKA_LISTENER_SECURITY_PROTOCOL_MAP": "CONTROLLER:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT",
            "KAFKA_INTER_BROKER_LISTENER_NAME": "SASL_PLAINTEXT",
            "KAFKA_SASL_ENABLED_MECHANISMS": "PLAIN",
            "KAFKA_SASL_MECHANISM_INTER_BROKER_PROTOCOL": "PLAIN",
            "KAFKA_OPTS": "-Djava.security.auth.login.config=/etc/kafka/secrets/jaas.conf",
        },
        ["/etc/confluent/docker/run"],
        ["security.protocol=SASL_PLAINTEXT\n" + PLAIN.format(user="alice", password="alice-secret")],
    ),
    "bitnami/kafka with users, SCRAM and key stores": (
        "/bitnami/kafka/config/certs",
        {
            **{name.replace("KAFKA_", "KAFKA_CFG_"): value for name, value in COMMON.items()},
            "KAFKA_CFG_LISTENERS": "SASL_SSL://:9092,CONTROLLER://:9093",
            "KAFKA_CFG_ADVERTISED_LISTENERS": "SASL_SSL://localhost:9092",
            "KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP": "CONTROLLER:SASL_PLAINTEXT,SASL_SSL:SASL_SSL",
            "KAFKA_CFG_INTER_BROKER_LISTENER_NAME": "SASL_SSL",
            "KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL": "PLAIN",
            "KAFKA_CFG_SASL_MECHANISM_CONTROLLER_PROTOCOL": "PLAIN",
            "KAFKA_CLIENT_USERS": "user",
            "KAFKA_CLIENT_PASSWORDS_FILE": "/bitnami/kafka/config/certs/password",
            "KAFKA_CLIENT_LISTENER_NAME": "SASL_SSL",
            "KAFKA_INTER_BROKER_USER": "broker",
            "KAFKA_INTER_BROKER_PASSWORD": "broker-secret",
            "KAFKA_CONTROLLER_USER": "controller",
            "KAFKA_CONTROLLER_PASSWORD": "controller-secret",
            "KAFKA_CERTIFICATE_PASSWORD": PASSWORD,
            "KAFKA_TLS_TYPE": "JKS",
            "KAFKA_TLS_CLIENT_AUTH": "none",
        },
        ["/opt/bitnami/scripts/kafka/entrypoint.sh", "/opt/bitnami/scripts/kafka/run.sh"],
        [f"security.protocol=SASL_SSL\n{STORE}{login.format(user='user', password=PASSWORD)}" for login in (PLAIN, SCRAM)],
    ),
}


def serves(engine, image, name):
    place, variables, command, clients = FILES[name]

    def work(rig):
        home = engine.directory / f"files-{abs(hash(name))}"
        home.mkdir()
        make_stores(rig, home)
        (home / "password").write_text(PASSWORD + "\n")
        (home / "jaas.conf").write_text(JAAS)
        for number, client in enumerate(clients):
            (home / f"client-{number}").write_text(client.replace("{place}", place))
        home.chmod(0o755)
        options = [part for pair in variables.items() for part in ("--env", "=".join(pair))]
        container = engine.call("run", "--detach", "--volume", f"{home}:{place}:ro", *options, image, *command).split()[-1]
        try:
            await_line(engine, container, "Transitioning from RECOVERY to RUNNING")
            for number, _ in enumerate(clients):
                tool = ["exec", container, "kafka-topics", "--bootstrap-server", "localhost:9092", "--command-config", f"{place}/client-{number}"]
                engine.call(*tool, "--create", "--topic", f"t{number}")
                expect_contains(engine.call(*tool, "--list"), f"t{number}")
            output = engine.call("logs", container)
            expect("WARN `" not in output, f"there is an unknown setting:\n{output}")
        finally:
            engine.call("rm", "--force", "--time", "5", container)

    return work


def make_stores(rig, home):
    """A key store with a certificate of its own, and the trust store for it."""
    password = ["-storepass", PASSWORD, "-storetype", "JKS"]
    keys, trust, certificate = home / "kafka.keystore.jks", home / "kafka.truststore.jks", home / "certificate"
    rig.call(["keytool", "-genkeypair", "-alias", "k", "-keyalg", "RSA", "-keystore", keys, "-keypass", PASSWORD, "-dname", "CN=localhost", "-ext", "san=dns:localhost", *password])
    rig.call(["keytool", "-exportcert", "-alias", "k", "-file", certificate, "-keystore", keys, *password])
    rig.call(["keytool", "-importcert", "-noprompt", "-alias", "k", "-file", certificate, "-keystore", trust, *password])


def await_line(engine, container, text):
    end = time.monotonic() + 30
    while text not in (output := engine.call("logs", container)):
        expect(time.monotonic() < end and "true" in engine.call("inspect", "--format", "{{.State.Running}}", container), f"the container does not serve:\n{output}")
        time.sleep(0.2)
