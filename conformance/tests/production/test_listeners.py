"""Listeners that open and close while a broker runs, whose controller is another node."""
import socket

import pytest
from confluent_kafka.admin import AdminClient

from fixtures.broker import free_ports
from fixtures.processes import until
from fixtures.production import users
from fixtures.production.cluster import Production, Site


def is_open(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@pytest.mark.full
def test_listener_opens_and_closes(site: Site) -> None:
    cluster = Production(site, "listening", [f"listener.name.more.scram-sha-256.sasl.jaas.config={users.jaas('node')}"])
    [port], first = free_ports(1), f"SECURE://127.0.0.1:{cluster.ports[1]}"
    alter = "configs --alter --entity-type brokers --entity-name 1 --add-config"
    protocols = "listener.security.protocol.map=[SECURE:SASL_SSL,CONTROLLER:SASL_SSL,MORE:SASL_SSL]"
    cluster.kalda(f"{alter} listeners=[{first},MORE://127.0.0.1:{port}],{protocols}")
    until("the listener opens", lambda: is_open(port))
    admin = AdminClient({**cluster.client("admin"), "bootstrap.servers": f"127.0.0.1:{port}"})
    cluster.kalda("topic create orders")
    assert "orders" in admin.list_topics(timeout=30).topics
    cluster.kalda(f"{alter} listeners={first}")
    until("the listener closes", lambda: not is_open(port))
