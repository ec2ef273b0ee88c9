"""The mark and the fixture `minutes`: the length of a long-running test, by which its time limit grows."""
import pytest


def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    for item in items:
        if length := minutes_of(item):
            item.add_marker(pytest.mark.timeout(60 * length + float(config.getini("timeout"))))


@pytest.fixture
def minutes(request: pytest.FixtureRequest) -> float:
    return minutes_of(request.node)


def minutes_of(item: pytest.Item) -> float:
    mark = item.get_closest_marker("minutes")
    return float(item.config.option.minutes or mark.args[0]) if mark else 0
