"""The programs of tutorials work with the client releases that they were written for, and with the newest ones."""
import dataclasses
import pathlib
from collections.abc import Iterator

import pytest

from checks.attempts import left_out
from checks.checks import KAFKA_CLIENTS, KAFKA_GO, SARAMA, all_checks
from fixtures.broker import Broker, apache_broker, foreign_broker, kalda_broker
from fixtures.cache import Cache
from fixtures.check import Check, Full, Rig
from plugins.cases import cases

# The gate runs the newest release of these clients, and the oldest Sarama.
OLDER = [
    *(f"sarama {it}" for it in SARAMA[1:-1]),
    *(f"kafka-go {it}" for it in KAFKA_GO[:-1]),
    *(f"kafka-clients {it}" for it in KAFKA_CLIENTS[:-1]),
]


def with_level(check: Check) -> Check:
    return dataclasses.replace(check, work=Full(check.work)) if check.client in OLDER else check


@pytest.fixture(scope="module")
def broker(request: pytest.FixtureRequest, cache: Cache, module_directory: pathlib.Path) -> Iterator[Broker]:
    options = request.config.option
    if options.bootstrap:
        started = foreign_broker(options.bootstrap)
    elif options.apache:
        started = apache_broker(cache.kafka_jars(options.apache_version), options.apache_version, module_directory)
    else:
        started = kalda_broker(request.getfixturevalue("binary"), module_directory)
    with started as it:
        yield it


@pytest.mark.parametrize("check", cases(map(with_level, all_checks())))
def test_client(check: Check, request: pytest.FixtureRequest, cache: Cache, broker: Broker, directory: pathlib.Path) -> None:
    if reason := left_out(check, broker):
        pytest.skip(reason)
    if check.apache_differs and broker.apache_version >= check.apache_differs[0]:
        request.applymarker(pytest.mark.xfail(reason=f"Apache Kafka {check.apache_differs[1]}"))
    request.node.user_properties.append(("client", str(check.client)))
    check.work(Rig(cache, broker, directory))
