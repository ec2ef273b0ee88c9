"""Copies from managed services, which lack APIs and respond in ways of their own."""
import pytest
from confluent_kafka import Producer

from checks.checks import KAFKA_TOOLS
from fixtures import managed
from fixtures.broker import apache_broker
from fixtures.processes import call, until
from fixtures.production.cluster import Production, Site
from fixtures.production.comparison import read

pytestmark = pytest.mark.full


def source(site: Site, *hidden: int) -> str:
    """Its topic `orders` has the numbers below 100."""
    broker = site.stack.enter_context(apache_broker(site.cache.kafka_jars(KAFKA_TOOLS), KAFKA_TOOLS, site.directory))
    producer = Producer({"bootstrap.servers": broker.bootstrap, "enable.idempotence": True})
    for number in range(100):
        producer.produce("orders", str(number))
    assert not producer.flush(60)
    return site.stack.enter_context(managed.service(broker.bootstrap, hidden))


def expect_orders(production: Production) -> None:
    assert [it.number for it in read(production, ["orders"], "admin")["orders"]] == list(range(100))


def test_backup_leaves_out_what_the_source_cannot_list(site: Site, production: Production) -> None:
    lists = managed.LIST_TRANSACTIONS, managed.DESCRIBE_ACLS, managed.DESCRIBE_CLIENT_QUOTAS, managed.DESCRIBE_SCRAM_CREDENTIALS
    call(site.binary, "backup", "--to", site.url("backups"), "--bootstrap-server", source(site, *lists))
    production.kalda(f"restore --from {site.url('backups')}", "restore")
    expect_orders(production)


def test_copied_acls_name_the_accounts(site: Site, production: Production) -> None:
    production.kalda(f"mirror start --source {source(site)}", "mirror")
    production.kalda("mirror switch --all --quiet-time 1s", "mirror")
    acls = production.kalda("acls --list --topic orders")
    assert "User:sa-1" in acls and "User:1234" not in acls
    expect_orders(production)


def test_dry_run_knows_that_the_source_cannot_be_fenced(site: Site, production: Production) -> None:
    production.kalda(f"mirror start --source {source(site, managed.ALTER_CONFIGS, managed.INCREMENTAL_ALTER_CONFIGS)}", "mirror")
    until("the copy", lambda: production.attempt("mirror verify", "mirror").returncode == 0)
    refused = production.attempt("mirror switch --all --dry-run", "mirror")
    assert refused.returncode == 1 and "AlterConfigs" in refused.stderr and "--no-fence" in refused.stderr
    production.kalda("mirror switch --all --no-fence --quiet-time 1s", "mirror")
    expect_orders(production)


@pytest.mark.parametrize("is_cloud", [False, True], ids=["platform", "cloud"])
def test_schema_copy_has_all_versions_and_the_levels_in_force(site: Site, is_cloud: bool) -> None:
    production = Production(site, "production", ["schema.registry.listener=127.0.0.1:0"])
    login = site.directory / "registry.login"
    login.write_text("bearer.auth.token=t\nbearer.auth.logical.cluster=lsrc-1\nbearer.auth.identity.pool.id=p\n")
    with managed.registry(is_cloud=is_cloud) as url:
        for more in ["", "--verify"]:
            production.kalda(f"schema copy {url} --source-config {login} {more}")
    for subject, level in [(":.team:x", "FULL_TRANSITIVE"), ("a", "NONE")]:
        found = production.kalda(f"schema compatibility {subject}") + production.kalda(f"schema list {subject}")
        assert found.split() == [level, "1", "2", "3"]
