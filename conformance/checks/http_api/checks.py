"""The HTTP API with curl, Python and a browser. Each check starts its own nodes."""

from fixtures.check import Check, Full

from . import jobs, proxy, records, safety
from .client import Api, same


def checks(megabytes):
    return [
        Check("v2", "six formats, and what kcat reads of them", proxy.formats),
        Check("v2, v3", "bad requests and records", proxy.errors),
        Check("v2", "a session: positions and commits", Full(proxy.sessions)),
        Check("v2", "sessions join and expire, and each record is read once", Full(proxy.rebalance)),
        Check("v3", "three nodes: topics, settings, groups and all links", Full(proxy.administration)),
        Check("jobs", "three nodes: each takes the receipts of the others", jobs.any_node),
        Check("curl", "lines, pages, searches and live readers", Full(records.pages)),
        Check("chromium", "EventSource across restarts, and a page of another site", Full(records.browser)),
        Check("streams", "flat memory", Full(lambda rig: records.flat_memory(rig, megabytes))),
        Check("ports", "defaults, taken ports, hosts and origins", Full(safety.defaults)),
        Check("ports", "three nodes: client certificates and ACLs", Full(safety.client_certificates)),
        Check("ports", "three nodes: TLS, passwords, tokens and ACLs", safety.logins),
        Check("ports", "the quota of a user", Full(safety.quotas)),
    ]


def all_used(_):
    described = {(method, path) for path, item in Api.description["paths"].items() for method in item if method != "parameters"}
    same(described - Api.used, set())
