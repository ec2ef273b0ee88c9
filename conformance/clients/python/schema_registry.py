"""The serializers of confluent-kafka: schema_registry.py URL BOOTSTRAP SCHEMAS KALDA"""
import json
import pathlib
import subprocess
import sys

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient, header_schema_id_serializer
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufDeserializer, ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from google.api.monitored_resource_pb2 import MonitoredResourceDescriptor

url, bootstrap, schemas, binary = sys.argv[1:]
producer = Producer({"bootstrap.servers": bootstrap, "compression.type": "lz4"})
consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "schemas", "enable.auto.commit": False, "fetch.wait.max.ms": 10})


def kalda(*words, stdin=""):
    return subprocess.run([binary, *words, "--bootstrap-server", bootstrap], input=stdin, text=True, stdout=subprocess.PIPE, check=True).stdout


def send(topic, value, headers=None):
    errors = []
    producer.produce(topic, value, headers=headers, on_delivery=lambda error, _: errors.append(error))
    producer.flush()
    return errors[0] and errors[0].code()


def client():
    """Without a cache, so that each step reaches the registry."""
    return SchemaRegistryClient({"url": url})


def check(topic, value, shown, serializer, deserializer):
    kalda("topics", "--create", "--topic", topic, "--config", "confluent.value.schema.validation=true")
    manual = {"auto.register.schemas": False}
    settings = [{}, manual, {**manual, "use.latest.version": True}, {"schema.id.serializer": header_schema_id_serializer}]
    for conf in settings:
        context = SerializationContext(topic, MessageField.VALUE, [])
        assert send(topic, serializer(conf)(value, context), context.headers) is None
    kalda("produce", "-t", topic, "--schema", stdin=json.dumps(shown))
    consumer.assign([TopicPartition(topic, 0, 0)])
    records = consumer.consume(5, 30)
    assert [deserializer(it.value(), SerializationContext(topic, MessageField.VALUE, it.headers())) for it in records] == [value] * 5
    assert "json" in topic or records[0].value() == records[4].value(), "Kalda encodes other bytes"
    assert [json.loads(line) for line in kalda("consume", "-t", topic, "-e", "--schema").splitlines()] == [shown] * 5
    assert client().get_versions(f"{topic}-value") == [1]
    return records[0].value()


order = {"id": 7, "note": "größer", "counts": {"a": -1}}
avro, plain = (pathlib.Path(schemas, f"order.{kind}").read_text() for kind in ("avsc", "json"))
foreign = check("py-avro", order, order, lambda conf: AvroSerializer(client(), avro, conf=conf), AvroDeserializer(client()))
check("py-json", order, order, lambda conf: JSONSerializer(plain, client(), conf=conf), JSONDeserializer(None, schema_registry_client=client()))
# Its file has options, maps, and imports that become references.
kind, label = MonitoredResourceDescriptor, {"key": "k", "value_type": "BOOL", "description": ""}
shown = {"name": "n", "type": "", "display_name": "", "description": "", "labels": [label], "launch_stage": "GA"}
check("py-proto", kind(**shown), shown, lambda conf: ProtobufSerializer(kind, client(), conf), ProtobufDeserializer(kind, {}, client()))
for refused in (foreign, b"text", b"\0\0\0\7\7"):
    assert send("py-json", refused) == KafkaError.INVALID_RECORD
assert send("py-json", None) is None
consumer.close()
