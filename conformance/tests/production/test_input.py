"""Input does what its author meant, or is refused with the right spelling."""
import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from fixtures.broker import free_ports
from fixtures.issuer import AUDIENCE, issuing
from fixtures.processes import until
from fixtures.production import users
from fixtures.production.cluster import Production, Site
from fixtures.production.comparison import read

pytestmark = pytest.mark.full
KEYS = [f"key-{it}" for it in range(135)]
ALL_BROKERS = "configs --alter --entity-type brokers --entity-default --add-config"


def create(production: Production, topic: str, partitions: int) -> None:
    """librdkafka writes each key once, with another hash than Java's."""
    production.kalda(f"topic create {topic} -p {partitions}")
    producer = Producer({**production.client("admin"), "enable.idempotence": True})
    for key in KEYS:
        producer.produce(topic, "1", key)
    assert not producer.flush(60)


@pytest.mark.parametrize("command", [
    "produce orders -K: -l {file}",
    "produce orders -K: -l {file} -X partitioner=consistent_random",
    "topic copy rejected --to-topic orders",
], ids=["produce", "partitioner", "copy"])
def test_key_stays_in_its_partition(production: Production, command: str) -> None:
    create(production, "orders", 6)
    create(production, "rejected", 1)
    file = production.site.directory / "lines"
    file.write_text("".join(f"{it}:2\n" for it in KEYS))
    production.kalda(command.format(file=file))
    records = read(production, ["orders"], "admin")["orders"]
    assert len(records) == 2 * len(KEYS)
    assert len({(it.key, it.partition) for it in records}) == len(KEYS)


def test_denial_that_matches_nothing_is_refused(production: Production) -> None:
    before = sorted(production.kalda("acls --list").splitlines())
    for words, spelling in [
        ("Group:guests read -t shop.*", "the prefix shop."),
        ("group:guests read -t a", "Write Group:guests"),
        ("Group:* read -t a", "User:*"),
    ]:
        refused = production.attempt(f"acl deny {words}")
        assert refused.returncode != 0 and spelling in refused.stderr
    assert sorted(production.kalda("acls --list").splitlines()) == before


def test_denial_holds_for_a_group_in_a_nested_claim(site: Site) -> None:
    issuer = site.stack.enter_context(issuing(site.directory, *free_ports(1)))
    production = Production(site, "production", [
        "listener.name.secure.sasl.enabled.mechanisms=SCRAM-SHA-256,OAUTHBEARER",
        f"sasl.oauthbearer.jwks.endpoint.url={issuer.url}",
        f"org.apache.kafka.sasl.oauthbearer.allowed.urls={issuer.url}",
        f"sasl.oauthbearer.expected.issuer={issuer.url}",
        f"sasl.oauthbearer.expected.audience={AUDIENCE}",
        "sasl.oauthbearer.groups.claim.name=realm_access.roles",
    ])
    production.kalda("acl deny Group:guests describe -t orders")
    production.kalda("topic create orders news")
    production.grant({"*": [users.Right(users.TOPIC, "DESCRIBE")]})
    token = issuer.token("guest", realm_access={"roles": ["guests"]})
    guest = Producer({**production.client("guest"), "sasl.mechanism": "OAUTHBEARER", "oauth_cb": lambda _: (token, 2e9)})
    guest.poll(0)
    until("the guest sees a topic", lambda: "news" in guest.list_topics(timeout=60).topics)
    assert "orders" not in guest.list_topics(timeout=60).topics


def test_seek_skips_one_record_and_refuses_a_time_as_an_offset(production: Production) -> None:
    create(production, "orders", 1)
    position = [TopicPartition("orders", 0, 100)]
    with Consumer({**production.client("admin"), "group.id": "billing"}) as member:
        member.commit(offsets=position, asynchronous=False)
        production.kalda("group seek billing -t orders:0 --to +1")
        assert member.committed(position)[0].offset == 101
        refused = production.attempt("group seek billing -t orders:0 --to 1767225600000")
        assert refused.returncode != 0 and "--to 2026-01-01T" in refused.stderr
        assert member.committed(position)[0].offset == 101


def test_producers_expire_after_the_time_that_was_set_while_brokers_run(site: Site) -> None:
    def producers() -> list[str]:
        return production.kalda("transactions describe-producers --topic orders --partition 0").splitlines()[1:]

    production = Production(site, "production", ["producer.id.expiration.check.interval.ms=1000"])
    create(production, "orders", 1)
    assert len(producers()) == 1
    production.kalda(f"{ALL_BROKERS} producer.id.expiration.ms=2000")
    until("the producer expires", lambda: not producers(), 30)


def test_protection_that_needs_a_restart_is_refused(production: Production) -> None:
    broker = "--entity-type brokers --entity-name 1"
    refused = production.attempt(f"configs --alter {broker} --add-config ssl.enabled.protocols=TLSv1.3")
    assert refused.returncode != 0 and "ssl.enabled.protocols" in refused.stderr + refused.stdout
    assert "ssl.enabled.protocols" not in production.kalda(f"configs --describe {broker}")
