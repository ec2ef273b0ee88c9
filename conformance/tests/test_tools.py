"""Kalda's tools and Kafka's give the same output and exit code for the commands in data/commands."""
import collections
from typing import Any

import pytest

from checks import (
    same_tools,
)
from checks.tool_lines import Differences
from fixtures.cache import Cache


@pytest.fixture
def differences() -> Differences:
    return Differences(same_tools.COMMANDS / same_tools.DIFFERENCES)


def compare(pattern: str, config: pytest.Config, cache: Cache, differences: Differences) -> collections.Counter[Any]:
    results: collections.Counter[Any] = collections.Counter()
    for path in sorted(same_tools.COMMANDS.glob(pattern)):
        if path.name != same_tools.DIFFERENCES:
            results += same_tools.run_file(path, config.option, cache, differences)
    assert results and not [tool for tool, result in results if result == "FAIL"]
    return results


def test_topics(pytestconfig: pytest.Config, cache: Cache, differences: Differences) -> None:
    compare("topics.txt", pytestconfig, cache, differences)


@pytest.mark.full
def test_all_commands(pytestconfig: pytest.Config, cache: Cache, differences: Differences) -> None:
    results = compare("*.txt", pytestconfig, cache, differences)
    assert not list(differences.unused()), "these are no longer differences"
    if pytestconfig.option.rewrite:
        same_tools.write_page(pytestconfig.option, results, differences)
