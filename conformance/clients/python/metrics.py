"""Reads a page of metrics with the parsers of prometheus_client, in both formats: `metrics.py URL`.

Prints every sample as `[name, labels, value]`.
"""
import json
import sys
import urllib.request

from prometheus_client import parser as prometheus
from prometheus_client.openmetrics import parser as openmetrics


def page(accept):
    request = urllib.request.Request(sys.argv[1], headers={"Accept": accept})
    with urllib.request.urlopen(request, timeout=20) as response:
        return response.read().decode()


def samples(parser, text):
    families = parser.text_string_to_metric_families(text)
    return [[sample.name, sample.labels, float(sample.value)] for family in families for sample in family.samples]


older = samples(prometheus, page("text/plain"))
newer = samples(openmetrics, page("application/openmetrics-text; version=1.0.0"))
# Clients may send their own metrics between the two pages.
names = [{name for name, _, _ in found if not name.startswith("kafka_client_")} for found in (older, newer)]
if names[0] ^ names[1]:
    sys.exit(f"only in one of the formats: {names[0] ^ names[1]}")
print(json.dumps(newer))
