"""Produces a record inside of a span, with the instrumentation of OpenTelemetry: `traced.py BOOTSTRAP COLLECTOR`.

Prints the trace id, and the id of the producer's span, which the record carries in its header `traceparent`.
"""
import sys

from confluent_kafka import Producer
from opentelemetry import trace
from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.instrumentation.confluent_kafka import ConfluentKafkaInstrumentor
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor

bootstrap, collector = sys.argv[1:]
provider = TracerProvider()
provider.add_span_processor(SimpleSpanProcessor(OTLPSpanExporter(f"{collector}/v1/traces")))
trace.set_tracer_provider(provider)

headers = []
producer = ConfluentKafkaInstrumentor().instrument_producer(Producer({"bootstrap.servers": bootstrap}))
with provider.get_tracer("orders").start_as_current_span("order"):
    producer.produce("orders", b"one", headers=headers)
producer.flush()
provider.shutdown()
_, trace_id, span_id, _ = dict(headers)["traceparent"].decode().split("-")
print(trace_id, span_id)
