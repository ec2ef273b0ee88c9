"""Apache Kafka's own integration tests pass with clusters of Kalda."""

import pytest

from checks import kafka_tests
from checks.checks import KAFKA_TOOLS
from fixtures.cache import Cache
from plugins.cases import first_in_gate

KNOWN = kafka_tests.read_classes()
IN_GATE = "org.apache.kafka.server.requests.ProduceRequestTest"


@pytest.mark.timeout(kafka_tests.CLASS_SECONDS_MAX + 600)
@pytest.mark.parametrize("name", first_in_gate(dict.fromkeys([IN_GATE, *KNOWN])))
def test_class(name: str, cache: Cache, binary: str) -> None:
    class_path, jars = kafka_tests.class_path(cache, KAFKA_TOOLS)
    results = kafka_tests.run_class(name, KNOWN[name], binary, class_path, jars / "tools.properties")
    assert not kafka_tests.judge(name, KNOWN[name], results)["FAIL"]
