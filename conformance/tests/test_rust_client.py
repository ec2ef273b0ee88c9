"""The tests and examples of the Rust client pass with Apache Kafka, and the client builds without its features."""

import pytest

from checks import rust_alone
from fixtures.cache import Cache

pytestmark = [pytest.mark.full, pytest.mark.alone, pytest.mark.timeout(5400)]


def test_with_apache_kafka(pytestconfig: pytest.Config, cache: Cache) -> None:
    assert rust_alone.with_kafka(cache, pytestconfig.option.apache_version)


def test_errors_name_the_missing_feature() -> None:
    assert rust_alone.without_features()
