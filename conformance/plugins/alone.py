"""The mark `alone`: such a test needs the processors or the default ports, so no other test runs beside it."""
import fcntl
import pathlib
from collections.abc import Generator

import pytest


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> Generator[None]:
    for item in filter(is_alone, items):
        item.add_marker(pytest.mark.xdist_group("alone"))
    yield
    # They come last, so that the other workers have nothing left to wait with.
    items.sort(key=is_alone)


# The outermost wrapper, so that the wait does not count towards the test's time limit.
@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_protocol(item: pytest.Item) -> Generator[None, object, object]:
    with pathlib.Path(__file__).open() as lock:
        fcntl.flock(lock, fcntl.LOCK_EX if is_alone(item) else fcntl.LOCK_SH)
        return (yield)


def is_alone(item: pytest.Item) -> bool:
    return item.get_closest_marker("alone") is not None
