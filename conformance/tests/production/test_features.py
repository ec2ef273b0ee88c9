"""Each feature on the production shape, used with the least rights, while a broker crashes or pauses."""
import signal
import time

import pytest

from checks import tables
from fixtures.cache import ROOM
from fixtures.object_stores import BUCKET
from fixtures.processes import call, until
from fixtures.production.application import RESTORE, Application
from fixtures.production.cluster import Production, Site
from fixtures.production.comparison import State, expect_same, read


def back_up(production: Production, application: Application) -> str:
    """Makes one backup beside the application, and one with all its records."""
    url = production.site.url("backups")
    production.brokers[1].process.kill()
    production.kalda(f"backup --to {url}", "backup")
    application.advance()
    application.leave()
    production.kalda(f"backup --to {url}", "backup")
    return url


def restore(site: Site, url: str) -> Production:
    target = Production(site, "target")
    target.kalda(f"{RESTORE} --from {url}", "restore")
    return target


@pytest.mark.full
def test_backup_and_restore(production: Production, application: Application, before: State) -> None:
    url = back_up(production, application)
    production.stop()
    target = restore(production.site, url)
    application.connect(target)
    application.advance()
    expect_same(target, application, before)


@pytest.mark.full
def test_mirror(production: Production, application: Application, before: State) -> None:
    target, login = Production(production.site, "target"), f"--source-config {production.login_file('mirror-source')}"
    target.kalda(f"mirror start --source {production.bootstrap} {login}", "mirror")
    for cluster in (production, target):
        cluster.brokers[0].process.kill()
        application.advance()
        cluster.await_health()
    application.leave()
    target.kalda(f"mirror switch --all --fence {login}", "mirror")
    application.connect(target)
    application.advance()
    # Each cluster decides for itself what goes to its store.
    expect_same(target, application, before, changed=["remote.storage.enable", "local.retention.bytes", "diskless.enable"])


@pytest.mark.full
def test_tier_with_paused_brokers(production: Production, application: Application, before: State) -> None:
    for broker in production.brokers:
        broker.process.send_signal(signal.SIGSTOP)
        time.sleep(4)
        broker.process.send_signal(signal.SIGCONT)
        application.advance()
    local = production.kalda("get-offsets --topic clicks --time earliest-local").split()
    assert local and all(int(it.split(":")[2]) > 0 for it in local), "no segment has left the disks"
    production.kalda("store check", "store")
    expect_same(production, application, before)


def create_view(production: Production) -> None:
    production.kalda("topic create view --config view.source=orders --config view.filter=key=key-3", "views")


def expect_view(cluster: Production) -> None:
    wanted = [it for it in read(cluster, ["orders"])["orders"] if it.key == b"key-3"]
    assert wanted and read(cluster, ["view"], "view-reader")["view"] == wanted


@pytest.mark.full
def test_view(production: Production, application: Application, before: State) -> None:
    create_view(production)
    production.brokers[0].process.kill()
    application.advance()
    expect_same(production, application, before)
    expect_view(production)


@pytest.mark.full
def test_restore_of_a_view(production: Production, application: Application, before: State) -> None:
    create_view(production)
    target = restore(production.site, back_up(production, application))
    expect_same(target, application, before)
    expect_view(target)


@pytest.mark.full
def test_erasure(production: Production, application: Application, before: State) -> None:
    application.pause()
    production.brokers[2].process.kill()
    for topic in ["orders", "clicks"]:
        production.kalda(f"topic erase {topic} --key key-3", "privacy")
        written = application.acknowledged[topic]
        application.acknowledged[topic] = {number: key for number, key in written.items() if key != b"key-3"}
    application.advance()
    expect_same(production, application, before)


@pytest.mark.full
def test_shrink(production: Production, application: Application, before: State) -> None:
    application.leave()
    production.kalda("topic shrink orders --partitions 1 --allow-producers", "shrink")
    production.brokers[0].process.kill()
    application.connect(production)
    application.advance()
    expect_same(production, application, before, changed=["orders", "shrink.offsets"])


@pytest.mark.full
def test_table(production: Production, application: Application, before: State) -> None:
    site = production.site
    production.kalda("topic alter orders --config iceberg.mode=text --config iceberg.commit.ms=1000")
    for broker in production.brokers[:2]:
        broker.process.kill()
        application.advance()
        production.await_health()
    expect_same(production, application, before, changed=["iceberg.mode", "iceberg.commit.ms", "iceberg.locations"])
    wanted = sorted(f"{it.partition} {it.offset} {it.key.decode()}" for it in read(production, ["orders"])["orders"])
    reader = [site.cache.python(tables.PACKAGES), ROOM / "clients/python/tables/readers.py", "pyiceberg"]
    until("the table has the records", lambda: "has all records" in production.attempt("jobs").stdout)
    location = f"s3://{BUCKET}/tables/kalda/orders"
    until("each record is one row", lambda: sorted(call(*reader, "", location, site.s3_endpoint).splitlines()) == wanted, 30)
