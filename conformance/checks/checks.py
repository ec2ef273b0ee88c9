"""The list of all checks, with the exact versions of all clients."""
import importlib.metadata

from fixtures.check import full

from . import connect, containers, flink, go_clients, group_tools, hostile_frames, java_clients, kafka_tools, kcat_client, logins, metrics, node_clients, old_clients, python_clients, queues, rust_client, schema_registry, security, share_groups, streams, transaction_tools, web_console

# Apache Kafka's broker and tools.
KAFKA_TOOLS = "4.4.0"
# Maven Central lacks connect-mirror-client 4.4.0, which MirrorMaker needs.
KAFKA_CONNECT = "4.3.1"
FLINK_CONNECTOR = "5.0.0-2.2"
# Old releases in these lists are under test: people and tutorials still use them.
KAFKA_CLIENTS = ["3.1.0", "4.4.0"]
OLD_KAFKA_CLIENTS = ["0.9.0.1", "0.10.2.2"]
KAFKA_NODE = "5.0.0"
NO_KAFKA = "3.4.4"
PYKAFKA = "2.8.0"
SARAMA = ["1.29.0", "1.40.1", "1.63.0"]
KAFKA_GO = ["0.4.25", "0.4.47", "0.4.51"]
# requirements.txt names it, because the tests use it too.
CONFLUENT_KAFKA = importlib.metadata.version("confluent-kafka")
KAFKA_PYTHON = ["2.0.2", "3.0.13"]
AIOKAFKA = "0.15.0"
KAFKAJS = "2.2.4"
FRANZ_GO = "1.22.6"
PROMETHEUS_CLIENT = "0.27.0"


def all_checks():
    return [
        *go_clients.sarama(SARAMA),
        *go_clients.kafka_go(KAFKA_GO),
        *full(old_clients.checks(OLD_KAFKA_CLIENTS, KAFKA_NODE, NO_KAFKA, PYKAFKA)),
        *java_clients.checks(KAFKA_CLIENTS),
        *share_groups.checks(KAFKA_CLIENTS[-1], FRANZ_GO, CONFLUENT_KAFKA),
        *queues.checks(KAFKA_CLIENTS[-1], FRANZ_GO, CONFLUENT_KAFKA),
        *streams.checks(KAFKA_TOOLS, KAFKA_CLIENTS[-1]),
        *full(connect.checks(KAFKA_CONNECT, KAFKA_TOOLS)),
        *full(flink.checks(FLINK_CONNECTOR, KAFKA_TOOLS)),
        *full(kafka_tools.checks(KAFKA_TOOLS)),
        *full(group_tools.checks(KAFKA_TOOLS)),
        *full(transaction_tools.checks(KAFKA_TOOLS, CONFLUENT_KAFKA)),
        *kcat_client.checks(),
        *full(rust_client.checks(KAFKA_TOOLS)),
        *python_clients.confluent(CONFLUENT_KAFKA),
        *python_clients.kafka_python(KAFKA_PYTHON),
        *python_clients.aiokafka(AIOKAFKA),
        *node_clients.checks(KAFKAJS),
        *schema_registry.checks(CONFLUENT_KAFKA, KAFKAJS),
        *containers.checks(),
        *web_console.checks(KAFKAJS),
        *security.checks(KAFKA_TOOLS, SARAMA, KAFKA_GO, FRANZ_GO, KAFKAJS, [("confluent-kafka", CONFLUENT_KAFKA), *(("kafka-python", version) for version in KAFKA_PYTHON), ("aiokafka", AIOKAFKA)]),
        *logins.checks(),
        *metrics.checks(KAFKA_TOOLS, PROMETHEUS_CLIENT, KAFKA_CLIENTS[-1], CONFLUENT_KAFKA),
        *hostile_frames.checks(),
    ]
