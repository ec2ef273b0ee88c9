"""Every operation of the HTTP API responds as /openapi.json says, to Python, curl and Chromium."""

import pytest

from checks.http_api.checks import all_used, checks
from fixtures.check import Check, Rig
from plugins.cases import cases

# One check needs the default ports, and the last test counts the requests that this worker has sent.
pytestmark = pytest.mark.alone
finished: set[str] = set()


def selected(config: pytest.Config) -> list[Check]:
    return list(checks(config.option.megabytes or 100))


def pytest_generate_tests(metafunc: pytest.Metafunc) -> None:
    if "check" in metafunc.fixturenames:
        metafunc.parametrize("check", cases(selected(metafunc.config)))


def test_http_api(check: Check, rig: Rig) -> None:
    check.work(rig)
    finished.add(check.line())


@pytest.mark.full
def test_each_operation_has_responded_as_described(pytestconfig: pytest.Config, rig: Rig) -> None:
    for check in selected(pytestconfig):
        if check.line() not in finished:
            check.work(rig)
    all_used(rig)
