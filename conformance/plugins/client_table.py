"""With `--rewrite`, writes results/clients.md from the tests that have recorded a client."""
import collections

import pytest

HEAD = """# Compatibility

The clients and tools that were run against Kalda, and the number of checks. `conformance/run tests/test_clients.py --rewrite`
writes this page, and `--collect-only` prints the names of the checks.

| Client | Checks | Result |
|---|---|---|
"""
RESULTS = {"passed": "works", "failed": "**fails**"}


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    counts = collections.Counter(
        (client, result)
        for outcome, result in RESULTS.items()
        for report in terminalreporter.getreports(outcome)
        if (client := dict(report.user_properties).get("client"))
    )
    if config.option.rewrite and counts:
        rows = (f"| {client} | {count} | {result} |\n" for (client, result), count in sorted(counts.items()))
        (config.rootpath / "results/clients.md").write_text(HEAD + "".join(rows))
