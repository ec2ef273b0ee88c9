"""The HTTP API with curl, Python and a browser. Each check starts its own nodes."""
import argparse
import os
import re
import tempfile
import time

from fixtures.broker import Broker
from fixtures.cache import Cache
from fixtures.check import Check

from ..report import Report
from . import proxy, records, safety
from .client import Api, same


def checks(megabytes):
    return [
        Check("v2", "six formats, and what kcat reads of them", proxy.formats),
        Check("v2, v3", "bad requests and records", proxy.errors),
        Check("v2", "a session: positions and commits", proxy.sessions),
        Check("v2", "sessions join and expire, and each record is read once", proxy.rebalance),
        Check("v3", "three nodes: topics, settings, groups and all links", proxy.administration),
        Check("curl", "lines, pages, searches and live readers", records.pages),
        Check("chromium", "EventSource across restarts, and a page of another site", records.browser),
        Check("streams", "flat memory", lambda rig: records.flat_memory(rig, megabytes)),
        Check("ports", "defaults, taken ports, hosts and origins", safety.defaults),
        Check("ports", "three nodes: client certificates and ACLs", safety.client_certificates),
        Check("ports", "three nodes: TLS, passwords, tokens and ACLs", safety.logins),
        Check("ports", "the quota of a user", safety.quotas),
    ]


def all_used(_):
    described = {(method, path) for path, item in Api.description["paths"].items() for method in item if method != "parameters"}
    same(described - Api.used, set())


def main():
    parser = argparse.ArgumentParser(prog="conformance/http-api", description=__doc__)
    parser.add_argument("--kalda", metavar="BINARY", required=True, help="the binary to test")
    parser.add_argument("--only", metavar="REGEX", default="", help="run only checks whose line matches")
    parser.add_argument("--jobs", metavar="N", type=int, default=2, help="the number of parallel checks (default %(default)s)")
    parser.add_argument("--megabytes", metavar="N", type=int, default=100, help="the size of the largest requests (default %(default)s)")
    options = parser.parse_args()
    selected = [check for check in checks(options.megabytes) if re.search(options.only, check.line())]
    if not options.only:
        selected.append(Check("openapi.json", "each operation has responded as described", all_used, alone=True))
    report = Report(time.monotonic())
    cache = Cache(os.environ.get("KALDA_CONFORMANCE_CACHE") or os.path.expanduser("~/.cache/kalda-conformance"))
    with tempfile.TemporaryDirectory(prefix="kalda-http-") as directory:
        report.run(selected, cache, Broker(None, binary=os.path.abspath(options.kalda)), directory, options.jobs)
    report.summarise()
    return 1 if report.failed or not report.passed else 0
