"""`--resume FILE` records each test when it ends, so that an interrupted run can be continued."""
import pathlib

import pytest


class Record:
    def __init__(self, path: pathlib.Path) -> None:
        self.path = path
        self.reports: dict[str, list[pytest.TestReport]] = {}

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self.reports.setdefault(report.nodeid, []).append(report)
        # pytest shows failures only at the end, which can be hours away.
        if report.failed:
            with self.path.with_suffix(".failures").open("a") as file:
                print(f"=== {report.nodeid}", report.longreprtext, *map("\n".join, report.sections), sep="\n", file=file)
        if report.when != "teardown":
            return
        phases = self.reports.pop(report.nodeid)
        if not any(it.skipped for it in phases):
            outcome = "passed" if all(it.passed for it in phases) else "failed"
            with self.path.open("a") as file:
                print(outcome, f"{sum(it.duration for it in phases):.0f} s", report.nodeid, sep="\t", file=file)


def pytest_configure(config: pytest.Config) -> None:
    # The workers send their reports to the first process.
    if config.option.resume and not hasattr(config, "workerinput"):
        config.pluginmanager.register(Record(pathlib.Path(config.option.resume)))


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if not config.option.resume or not (path := pathlib.Path(config.option.resume)).exists():
        return
    passed = {line.split("\t")[-1] for line in path.read_text().splitlines() if line.startswith("passed\t")}
    for item in items:
        if item.nodeid in passed:
            item.add_marker(pytest.mark.skip("passed before the interruption"))
