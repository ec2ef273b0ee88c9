"""The Helm chart on a real Kubernetes, with the commands of docs/kubernetes.md, while librdkafka writes and reads."""
import contextlib
import json
import pathlib
import re

import pytest

from checks.packages import Packages
from fixtures import kubernetes, last_release
from fixtures.cache import ROOM, Cache, install
from fixtures.kubernetes import CHART, Release, Tree, manual
from fixtures.processes import until

pytestmark = pytest.mark.timeout(1800)

ORDERS: Tree = {"provisioning": {"enabled": True, "topics": [{"name": "orders", "partitions": 6}]}}
# Fewer partitions move faster.
SMALL: Tree = {**ORDERS, "config": {"offsets.topic.num.partitions": 3}}
PORTS = [30001, 30002, 30003]
# The address of the machine in kubernetes.sh.
MACHINE = "10.90.0.1"
EXTERNAL: Tree = {"externalAccess": {"enabled": True, "controller": {"service": {"nodePorts": PORTS, "domain": MACHINE}}}}
AUTHORIZER = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"


@pytest.fixture
def shop(request: pytest.FixtureRequest, cache: Cache, directory: pathlib.Path, stack: contextlib.ExitStack) -> Release:
    """Its parameter is the number of seconds for which DNS caches an answer."""
    option, home = request.config.option, directory / "kubernetes"
    if option.kubeconfig:
        assert option.image, "--kubeconfig needs --image"
        cluster = kubernetes.named(cache, home, option.kubeconfig, option.image)
    else:
        archive = Packages(pathlib.Path(option.packages)).one("kalda-[0-9]*-image-amd64.tar")
        cluster = stack.enter_context(kubernetes.started(cache, home, archive, getattr(request, "param", 1)))
    cache.program("kcat")
    return stack.enter_context(Release(cluster, directory))


@pytest.fixture
def own_cluster(pytestconfig: pytest.Config) -> None:
    if pytestconfig.option.kubeconfig:
        pytest.skip("it needs the machine of the cluster")


def admits(shop: Release, address: str, settings: dict[str, str] | None = None) -> bool:
    options = " ".join(f"-X {name}={value}" for name, value in (settings or {}).items())
    elsewhere = "ip netns exec outside" if address.startswith(MACHINE) else ""
    return shop.attempt(f"{elsewhere} kcat -L -b {address} {options}").returncode == 0


def expect_closed(shop: Release, ports: list[int], controllers: int) -> None:
    for settings in ({}, {"security.protocol": "SSL", "ssl.ca.location": "ca.crt"}):
        assert not admits(shop, ",".join(f"{shop.host()}:{port}" for port in ports), settings)
    # kcat cannot talk to a controller.
    for protocol in ("PLAINTEXT", "SSL\nssl.truststore.type=PEM\nssl.truststore.location=/etc/kalda/tls/ca.crt"):
        tool = f"kalda metadata-quorum --bootstrap-controller {shop.host()}:{controllers} --command-config /dev/stdin"
        text = f"default.api.timeout.ms=5000\nrequest.timeout.ms=5000\nsecurity.protocol={protocol}"
        done = shop.attempt(f"kubectl exec -i shop-kalda-controller-0 -- {tool} describe --status", text)
        assert done.returncode and f":{controllers}" in done.stdout + done.stderr, done


def voters(shop: Release) -> list[int]:
    lines = shop.tool("metadata-quorum", "describe --replication").stdout.splitlines()
    return sorted(int(line.split()[0]) for line in lines if line.strip().endswith(("Leader", "Follower")))


def replicas(shop: Release) -> set[int]:
    """The brokers that have any."""
    lists = re.findall(r"Replicas: (\S+)", shop.tool("topics", "--describe").stdout)
    return {int(broker) for brokers in lists for broker in brokers.split(",")}


def problems(shop: Release) -> list[str]:
    """What `doctor` finds. The volumes are directories of the test's machine, whose disk other files may have filled."""
    report = json.loads(shop.tool("doctor", "--json").stdout)
    found = [finding["problem"] for finding in report["findings"]]
    # pytest shows it after a failure.
    print(found)
    return [problem for problem in found if not problem.endswith("most of the rest is not used by topics.")]


def replace_volumes(shop: Release, *numbers: int) -> None:
    pods = [f"shop-kalda-controller-{number}" for number in numbers]
    shop.run(f"kubectl delete {' '.join(f'pvc/data-{pod} pod/{pod}' for pod in pods)}")


@pytest.mark.alone
def test_installation_and_rolling_upgrade(shop: Release) -> None:
    values = manual("Install", "yaml")[0]
    shop.write_values(values)
    installation, health = manual("Install", "sh")
    assert "WARNING" not in shop.run(installation)
    before = shop.pods()
    with shop.clients(shop.login("shop", "SCRAM-SHA-512")):
        shop.write_values(values + "extraConfig: num.partitions=2")
        shop.run(manual("Upgrade", "sh")[0])
    assert not shop.pods() & before
    until(health, lambda: shop.attempt(health).returncode == 0)
    until("a content doctor", lambda: not problems(shop))


@pytest.mark.full
@pytest.mark.alone
@pytest.mark.parametrize("shop", [30], indirect=True)
def test_no_record_waits_for_a_dns_cache(shop: Release) -> None:
    shop.install(SMALL | {"broker": {"replicaCount": 1}, "extraConfig": "leader.imbalance.check.interval.seconds=10"})
    before = shop.pods()
    with shop.clients() as seen, shop.one_at_a_time():
        shop.change("--set config.min.insync.replicas=2")
    assert seen["seconds"] <= 2 and not shop.pods() & before


@pytest.mark.full
@pytest.mark.usefixtures("own_cluster")
def test_every_port_needs_a_login_and_users_follow_the_values(shop: Release) -> None:
    shop.run("kubectl create quota all --hard requests.cpu=9,requests.memory=9Gi,limits.memory=9Gi")
    shop.write_values(manual("Install", "yaml")[0])
    users = {"client": {"users": ["shop", "alice", "bob"], "passwords": ["s", "a", "b"]}}
    notes = shop.install(SMALL | EXTERNAL | {"sasl": users})
    for command in re.findall("kubectl .*", notes):
        shop.run(command)
    own, alice, bob = (shop.login(user, "SCRAM-SHA-512") for user in ("shop", "alice", "bob"))
    outside = f"{MACHINE}:{PORTS[0]}"
    assert admits(shop, outside, bob) and not admits(shop, outside)
    expect_closed(shop, [9092, 9094, 9095], 9093)
    assert shop.tool("configs", "--alter --user carol --add-config SCRAM-SHA-512=[password=c]").returncode == 0
    assert "helm uninstall" in shop.refusal("--set sasl.controller.password=other")
    with shop.clients(own):
        acls = f"--set config.authorizer.class.name={AUTHORIZER},config.super.users=User:shop"
        shop.change(f"--set 'sasl.client.users={{shop,alice}},sasl.client.passwords={{s,new}}' {acls}")
    assert not admits(shop, outside, bob) and not admits(shop, outside, alice)
    assert admits(shop, outside, alice | {"sasl.password": "new"})
    assert admits(shop, outside, alice | {"sasl.username": "carol", "sasl.password": "c"})


@pytest.mark.full
@pytest.mark.parametrize("quorum", ["static", "dynamic"])
def test_a_running_cluster_is_secured(shop: Release, quorum: str) -> None:
    shop.install({"controller": {"replicaCount": 3 if quorum == "static" else 1}})
    shop.run(f"helm upgrade shop {CHART} -f values.yaml -f -", json.dumps(SMALL))
    opening, closing = manual("Secure a running cluster", "sh")
    with shop.one_at_a_time():
        with shop.clients():
            assert "listeners.previous" in shop.refusal("--set listeners.client.protocol=SASL_PLAINTEXT")
            shop.write_values(manual("Secure a running cluster", "yaml")[0] + f"config: {SMALL['config']}")
            assert "WARNING: the listener INTERNAL" in shop.run(opening)
        assert "CLIENT, CONTROLLER, INTERNAL" in shop.tool("doctor").stdout
        assert "listener INTERNAL needs neither" in shop.run("kubectl logs shop-kalda-controller-0")
        with shop.clients(shop.login("user1", "PLAIN"), 9192):
            assert "WARNING" not in shop.run(closing)
    expect_closed(shop, [9092, 9094, 9192, 9194], 9193)


@pytest.mark.full
def test_brokers_leave_empty_and_can_return(shop: Release) -> None:
    shop.install(SMALL | {"broker": {"replicaCount": 2}})
    with shop.clients():
        assert {100, 101} <= replicas(shop)
        assert "orders" in shop.refusal("--set broker.replicaCount=0,controller.replicaCount=1")
        assert "minId" in shop.refusal("--set broker.minId=200")
        assert "empty volumes" in shop.refusal("--set fullnameOverride=other")
        shop.change("--set broker.replicaCount=0")
        assert replicas(shop) == {0, 1, 2}
        shop.await_health()
        before = shop.pods()
        shop.change("--set broker.replicaCount=1")
        assert shop.tool("topics", "--create --topic new --replica-assignment 100").returncode == 0
        shop.run("helm rollback shop")
        assert replicas(shop) == {0, 1, 2} and shop.pods() == before
        shop.await_health()
    shop.run("kubectl scale statefulset shop-kalda-controller --replicas 4")
    until("the advice", lambda: "helm upgrade" in shop.attempt("kubectl logs shop-kalda-controller-3 -c dns").stdout)


@pytest.mark.full
@pytest.mark.parametrize("brokers", [0, 1], ids=["combined", "apart"])
def test_controllers_grow_and_shrink(shop: Release, brokers: int) -> None:
    controller = {"replicaCount": 1, "controllerOnly": bool(brokers)}
    shop.install(SMALL | {"controller": controller, "broker": {"replicaCount": brokers}})
    with shop.clients():
        for count in (3, 5, 3, 1, 3):
            shop.change(f"--set controller.replicaCount={count}")
            assert voters(shop) == list(range(count))
            shop.await_health()
    if brokers:
        replace_volumes(shop, 1)
        shop.await_health()


@pytest.mark.full
def test_an_interrupted_shrink_is_taken_back_and_a_voter_that_is_down_leaves_first(shop: Release) -> None:
    def succeed(name: str, arguments: str) -> str:
        done = shop.tool(name, arguments)
        assert done.returncode == 0, done
        return done.stdout

    single = {"offsets.topic.num.partitions": 1, "offsets.topic.replication.factor": 1, "default.replication.factor": 1}
    shop.install({"config": single})
    succeed("topics", "--create --topic orders --replica-assignment 0")
    succeed("topics", "--create --topic slow --replica-assignment 1 --config 'leader.replication.throttled.replicas=*'")
    succeed("configs", "--alter --broker 1 --add-config leader.replication.throttled.rate=1000")
    shop.run(f"kcat -P -b {shop.host()}:9092 -t slow", ("x" * 999 + "\n") * 15_000)
    with shop.clients():
        shop.failure("--set controller.replicaCount=1 --timeout 45s")
        until("node 2 has left", lambda: "Broker 1: " in shop.run("kubectl logs job/shop-kalda-prepare"))
        shop.run("helm rollback shop")
        assert not re.search(r"list=\d", succeed("configs", "--describe --broker-defaults"))
        succeed("configs", "--alter --broker 1 --delete-config leader.replication.throttled.rate")
        succeed("topics", "--create --topic new --replica-assignment 2")
        shop.await_health()
        succeed("broker decommission", "2")
        shop.run("kubectl scale statefulset shop-kalda-controller --replicas 2")
        until("controller 2 is down", lambda: len(shop.pods()) == 2)
        shop.change("--set controller.replicaCount=1 --force-conflicts")
        assert voters(shop) == [0]
    assert len(shop.run(f"kcat -C -e -b {shop.host()}:9092 -t slow").splitlines()) == 15_000


@pytest.mark.full
def test_a_failed_growth_is_taken_back(shop: Release) -> None:
    shop.install(SMALL)
    with shop.clients():
        shop.failure("--set broker.replicaCount=1,broker.nodeSelector.no=machine --timeout 30s")
        until("the pod of the broker", lambda: len(shop.pods()) == 4)
        shop.change("--set broker.replicaCount=0")
        assert len(shop.pods()) == 3
        assert "num.partitions" in shop.failure("--set broker.replicaCount=1,controller.config.num.partitions=many")
        shop.change("--set broker.replicaCount=1")
        shop.change("--set broker.replicaCount=0")
    shop.await_health()


@pytest.mark.full
def test_a_bad_upgrade_stops_at_its_first_pod(shop: Release) -> None:
    shop.install(SMALL | {"broker": {"replicaCount": 1}})
    before = shop.pods()
    with shop.clients(), shop.one_at_a_time():
        assert "num.partitions" in shop.failure("--set config.num.partitions=many")
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "shop-kalda-broker-0"}}
        evict = "kubectl create --raw /api/v1/namespaces/$NAMESPACE/pods/shop-kalda-broker-0/eviction -f -"
        assert "disruption budget" in shop.attempt(evict, json.dumps(eviction)).stderr
        shop.run(manual("Upgrade", "sh")[1])
        # This time, the job still waits when the rollback begins.
        shop.failure("--set controller.nodeSelector.no=machine --timeout 40s")
        shop.run("helm rollback shop --wait")
    assert len(before - shop.pods()) == 1
    shop.run("kubectl rollout status statefulset shop-kalda-controller")


@pytest.mark.full
def test_an_upgrade_repairs_nodes_that_are_down(shop: Release) -> None:
    broken = "controller.config.num.partitions=many,broker.nodeSelector.no=machine"
    shop.run(f"helm install shop {CHART} -f values.yaml --set {broken},upgradeCheck.timeoutSeconds=1")
    shop.change("--set controller.config.num.partitions=1")
    shop.change("--set broker.replicaCount=2 --no-hooks")
    until("the pods of the brokers", lambda: len(shop.pods()) == 5)
    assert "upgradeCheck.enabled=false" in shop.refusal("--set config.num.partitions=2")
    repair = "controller.config.num.partitions=1,broker.replicaCount=2,upgradeCheck.enabled=false"
    shop.run(f"helm upgrade shop {CHART} -f values.yaml --set {repair}")
    shop.await_health()


@pytest.mark.full
def test_volumes_grow_and_outlive_the_release_and_each_other(shop: Release) -> None:
    shop.install(SMALL)
    before = shop.pods()
    with shop.clients():
        assert "--cascade=orphan" in shop.refusal("--set controller.persistence.size=100Gi")
        shop.run(manual("Volumes", "sh")[0])
        assert shop.pods() == before
        # The default way of waiting can return too early: https://github.com/helm/helm/issues/31651
        shop.run("helm uninstall shop --wait=legacy --cascade foreground")
        shop.install(SMALL)
        replace_volumes(shop, 0, 1)
        shop.await_health()


@pytest.mark.full
@pytest.mark.usefixtures("own_cluster")
def test_console_registry_and_stores(shop: Release) -> None:
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "store"}, "spec": spec}
    shop.run("kubectl create -f -", json.dumps(claim))
    shop.run("kubectl create secret generic key --from-literal backup.key=$(openssl rand -base64 32)")
    # The test's Kubernetes also serves as an issuer of tokens.
    shop.run("kubectl get --raw /openid/v1/jwks >keys")
    shop.run("kubectl create secret generic issuer --from-file keys --from-literal client-secret=c")
    issuer = {"jwksEndpointUrl": "file:///issuer/keys", "expectedIssuer": "https://kubernetes.default.svc"}
    mounts = [{"name": "store", "mountPath": f"/store/{it}", "subPath": it} for it in ("tier", "tables", "backups")]
    topic = {"remote.storage.enable": True, "segment.ms": 2000, "iceberg.mode": "text", "iceberg.commit.ms": 5000}
    values: Tree = {
        **{name: {"enabled": True} for name in ("schemaRegistry", "httpApi")},
        "console": {"enabled": True, "oidc": {"clientId": "console", "existingSecret": "issuer"}},
        "sasl": {"enabledMechanisms": "SCRAM-SHA-512,OAUTHBEARER", "oauthbearer": issuer | {"expectedAudience": "kalda"}},
        "controller": {"extraVolumes": [{"name": "issuer", "secret": {"secretName": "issuer"}}]},
        "tieredStorage": {"url": "file:///store/tier"},
        "tables": {"url": "file:///store/tables"},
        "backup": {"url": "file:///store/backups", "intervalMs": 20000, "existingSecret": "key"},
        "extraVolumes": [{"name": "store", "persistentVolumeClaim": {"claimName": "store"}}],
        "extraVolumeMounts": [*mounts, {"name": "issuer", "mountPath": "/issuer"}],
        "provisioning": {"topics": [{"name": "orders", "config": topic}]},
    }
    shop.write_values(manual("Install", "yaml")[0])
    urls = dict(re.findall(r"(\w+): (https://\S+)", shop.install(SMALL | values)))
    login = shop.login("shop", "SCRAM-SHA-512")
    curl, password = "curl --silent --show-error --fail-with-body --cacert ca.crt", login["sasl.password"]
    topics = f"{urls['console']}/api/topics"
    with shop.clients(login):
        for url in (f"{urls['registry']}/subjects", f"{urls['http']}/topics"):
            assert "401" in shop.attempt(f"{curl} {url}").stderr
            shop.run(f"{curl} --retry 5 --user shop:{password} {url}")
            shop.run(f"{curl} --oauth2-bearer $(kubectl create token default --audience kalda) {url}")
        assert json.loads(shop.run(f"{curl} {urls['console']}/api/session"))["hasSignOn"]
        assert "401" in shop.attempt(f"{curl} {topics}").stderr
        assert "another node" in shop.attempt(f"{curl} --cookie kalda-9404=other {topics}").stdout
        account = json.dumps({"user": "shop", "password": password})
        shop.run(f"{curl} --cookie-jar cookies --json @- {urls['console']}/api/login", account)
        assert all("orders" in shop.run(f"{curl} --cookie cookies {topics}") for _ in range(10))
        volumes = shop.home / "kubernetes/volumes"
        until("a tiered segment", lambda: any(volumes.glob("*/tier/**/*.log")))
        until("a file of the table", lambda: any(volumes.glob("*/tables/**/*.parquet")))
        verify = "kalda backup verify --from file:///store/backups --key-file /etc/kalda/backup/backup.key"
        until("a backup", lambda: shop.attempt(f"kubectl exec shop-kalda-controller-0 -- {verify}").returncode == 0)


@pytest.mark.full
@pytest.mark.usefixtures("own_cluster")
@pytest.mark.parametrize("given", ["--reuse-values", "-f old.json"], ids=["reused", "repeated"])
def test_upgrade_from_the_last_release(shop: Release, cache: Cache, given: str) -> None:
    shop.cluster.control("image", "0.0.0", last_release.binary(cache))
    install(["git", "archive", "--output", shop.home / "old.tgz", f"{last_release.COMMIT}:packaging/helm"], cwd=ROOM.parent)
    values: Tree = {
        "listeners": {"client": {"protocol": "SASL_SSL"}},
        "sasl": {"enabledMechanisms": "SCRAM-SHA-512"},
        "tls": {"autoGenerated": {"enabled": True}},
        "broker": {"replicaCount": 1},
        "externalAccess": EXTERNAL["externalAccess"] | {"broker": {"service": {"nodePorts": [30004], "domain": MACHINE}}},
    }
    (shop.home / "old.json").write_text(json.dumps(ORDERS | values))
    shop.write_values("")
    shop.run("helm install shop old.tgz -f old.json --wait")
    before, upgrade = shop.pods(), f"helm upgrade shop {CHART} {given} -f values.yaml"
    with shop.clients(shop.login("user1", "SCRAM-SHA-512")), shop.one_at_a_time():
        assert "WARNING: the listener" not in shop.run(upgrade)
        after = shop.pods()
        shop.run(upgrade)
    assert shop.pods() == after and not before & after
    assert not admits(shop, f"{MACHINE}:{PORTS[0]}")
