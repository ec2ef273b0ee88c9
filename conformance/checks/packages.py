"""The packages that `cargo xtask dist` builds, installed and used: wheels, npm packages, .deb, .rpm, and the chart."""
import re
import shutil
import subprocess
import time

import pytest

from fixtures.broker import kalda_broker
from fixtures.cache import ROOM, Unprepared, install
from fixtures.check import Check, Full, expect, expect_contains
from fixtures.machine import Machine

from . import checks as versions

PYTHON_CLIENTS = [f"confluent-kafka=={versions.CONFLUENT_KAFKA}", f"kafka-python=={versions.KAFKA_PYTHON[-1]}", f"aiokafka=={versions.AIOKAFKA}", f"pytest=={pytest.__version__}"]
KAFKAJS = f"kafkajs@{versions.KAFKAJS}"
SCHEMAS = ["kubernetes-validate==1.37.0", "PyYAML==6.0.5"]
# The start of a broker from an installed package, with its first record.
FIRST_RECORD_SECONDS_MAX = 5


class Packages:
    """The files in `dist/` that fit this machine."""

    def __init__(self, folder):
        self.folder = folder.resolve()

    def one(self, pattern):
        found = sorted(self.folder.glob(pattern))
        if not found:
            raise Unprepared(f"{self.folder} has no {pattern}; run `cargo xtask dist`")
        return found[-1]


def own_directory(rig, name):
    """Tests look for directories that brokers have left, which must not be those of other programs."""
    directory = rig.directory / name
    directory.mkdir()
    return {"TMPDIR": str(directory)}


def python(packages):
    """A new environment with the wheel, so that an older one is never tested."""

    def work(rig):
        clients = rig.cache.python(PYTHON_CLIENTS)
        environment = rig.directory / "python"
        install([clients, "-m", "venv", environment])
        interpreter = environment / "bin/python"
        install([interpreter, "-m", "pip", "install", "-q", "--no-index", packages.one("kalda-*manylinux*_x86_64.whl")])
        site = next((clients.parent.parent / "lib").glob("python*/site-packages"))
        (next((environment / "lib").glob("python*/site-packages")) / "clients.pth").write_text(f"{site}\n")
        begun = time.monotonic()
        first = "import kalda, kafka\nwith kalda.Broker() as it: kafka.KafkaProducer(bootstrap_servers=it.bootstrap_servers).send('t', b'x').get(9)"
        rig.call([interpreter, "-c", first])
        took = time.monotonic() - begun
        expect(took < FIRST_RECORD_SECONDS_MAX, f"the first record took {took:.1f} s")
        expect_contains(rig.call([interpreter, "-m", "kalda", "--version"]).stdout, "kalda ")
        rig.call([interpreter, "-m", "pytest", "-q", "-p", "no:cacheprovider", "--noconftest", "-c", "/dev/null", "--rootdir", rig.directory, ROOM / "clients/packaged/test_broker.py"], env=own_directory(rig, "python-tests"))

    return work


def elsewhere(packages):
    """The wheel for other systems names the container image."""

    def work(rig):
        target = rig.directory / "elsewhere"
        shutil.unpack_archive(packages.one("kalda-*-any.whl"), target, "zip")
        done = rig.call(["python3", "-c", "from kalda._elsewhere import main; raise SystemExit(main())"], env={"PYTHONPATH": str(target)}, check=False)
        expect(done.returncode == 1 and done.stderr.count("\n") == 1, done.stderr)
        expect_contains(done.stderr, "docker run")

    return work


def node(packages):
    def work(rig):
        home = rig.directory / "node"
        home.mkdir()
        (home / "package.json").write_text('{"private": true}')
        both = [packages.one("kalda-linux-x64-*.tgz"), packages.one("kalda-[0-9]*.tgz")]
        install(["npm", "install", "--silent", "--no-audit", "--no-fund", "--prefix", home, *both, KAFKAJS])
        expect_contains(rig.call(["npx", "--no-install", "kalda", "--version"], cwd=home).stdout, "kalda ")
        shutil.copy(ROOM / "clients/packaged/broker.test.js", home)
        rig.call(["node", "--test", "broker.test.js"], cwd=home, env=own_directory(rig, "node-tests"))

    return work


def debian(packages):
    """A machine with systemd, from the first installation to the purge."""

    def work(rig):
        package = packages.one("kalda_*_amd64.deb")
        newer = rig.directory / "newer.deb"
        repack(package, newer, rig.directory)
        with Machine(rig.cache, rig.directory / "debian", packages.folder, [newer]) as machine:
            machine.run(f"apt-get install -y /packages/{package.name} /packages/{packages.one('kalda-kafka-names_*.deb').name}")
            expect_contains(machine.run("systemctl show kalda -p ActiveState -p StatusText"), "ActiveState=active", "StatusText=serving")
            # The machine has two addresses with this name.
            machine.run("kafka-topics --bootstrap-server 127.0.0.1:9092 --create --topic orders")
            machine.run("echo hello | kalda console-producer --bootstrap-server localhost:9092 --topic orders")
            expect_contains(machine.run("kalda doctor || true"), "ok       The service on this machine")
            expect_contains(machine.run("stat -c '%U %a' /var/lib/kalda /etc/kalda/server.properties"), "kalda 750", "root 640")
            machine.run("touch /var/lib/kalda/stray")
            repair = re.search("sudo (chown .*)", machine.run("kalda doctor || true"))
            expect(repair, "kalda doctor does not find a file of another user")
            machine.run(repair[1])
            expect_contains(machine.run("kalda doctor || true"), "ok       The service on this machine")
            machine.run("echo log.retention.ms=-1 >> /etc/kalda/server.properties")
            machine.run("apt-get install -y /added/newer.deb")
            expect_contains(machine.run("dpkg-query -W kalda"), "-9")
            expect_contains(machine.run("tail -n 1 /etc/kalda/server.properties"), "log.retention.ms=-1")
            read = "kalda console-consumer --bootstrap-server localhost:9092 --topic orders --from-beginning --max-messages 1"
            expect_contains(machine.run(read), "hello")
            machine.run("apt-get remove -y kalda")
            expect_contains(machine.run("systemctl is-active kalda || true"), "inactive")
            machine.run("test -d /var/lib/kalda/orders-0 && test -e /etc/kalda/server.properties")
            machine.run(f"apt-get install -y /packages/{package.name}")
            expect_contains(machine.run(read), "hello")
            machine.run("apt-get purge -y kalda")
            machine.run("test ! -e /var/lib/kalda && test ! -e /etc/kalda && test ! -e /usr/bin/kalda")

    return work


def repack(package, newer, directory):
    """The same package with a higher revision, for an upgrade."""
    files = directory / "repacked"
    install(["dpkg-deb", "--raw-extract", package, files])
    control = files / "DEBIAN/control"
    control.write_text(re.sub(r"(?m)^(Version: .*)-1$", r"\1-9", control.read_text()))
    install(["dpkg-deb", "--root-owner-group", "-Zgzip", "-z1", "--build", files, newer])


def lint(packages):
    def work(rig):
        files = [packages.one(pattern) for pattern in ("kalda_*_amd64.deb", "kalda-kafka-names_*.deb")]
        # It unpacks the binary several times, which takes longer than other clients may take.
        install([rig.cache.program("lintian"), "--allow-root", "--fail-on", "error", *files])

    return work


def rpm(packages):
    """An RPM in the root directory of a machine, which then starts it."""

    def work(rig):
        program = rig.cache.program("rpm")
        package = packages.one("kalda-[0-9]*.x86_64.rpm")

        def add(root):
            done = subprocess.run([program, "--root", root, "--install", "--nodeps", package], capture_output=True, text=True)
            expect(done.returncode == 0, done.stderr)
            (root / "etc/systemd/system/multi-user.target.wants/kalda.service").symlink_to("/usr/lib/systemd/system/kalda.service")

        with Machine(rig.cache, rig.directory / "rpm", packages.folder, prepare=add) as machine:
            machine.run("kalda topics --bootstrap-server localhost:9092 --create --topic orders")
            expect_contains(machine.run("kalda doctor || true"), "ok       The service on this machine")

    return work


def emulator(cache):
    cache.program("aarch64-linux-gnu-gcc", "gcc-aarch64-linux-gnu")
    return f"{cache.program('qemu-aarch64', 'qemu-user')} -L /usr/aarch64-linux-gnu"


def old_loader(cache):
    """The loader and the libraries of RHEL 8."""
    # The oldest glibc that the binary must run with.
    libraries = cache.conda("sysroot_linux-64", "2.28") / "x86_64-conda-linux-gnu/sysroot/lib64"
    return f"{libraries}/ld-linux-x86-64.so.2 --inhibit-cache --library-path {libraries}"


def launched(archive, launcher):
    """A binary as another system runs it: it starts, keeps records during a restart, and runs the tools."""

    def work(rig):
        place = rig.directory / archive.name.removesuffix(".tar.gz")
        listed = rig.call(["tar", "--list", "--file", archive]).stdout.split()
        expect(all(name.startswith(f"{place.name}/") for name in listed), f"the archive has {listed}")
        shutil.unpack_archive(archive, place)
        program = place / "kalda"
        program.write_text(f'#!/bin/sh\nexec {launcher(rig.cache)} {next(place.glob("*/kalda"))} "$@"\n')
        program.chmod(0o755)
        records = "".join(f"{number}\n" for number in range(1000))
        for is_new in (True, False):
            with kalda_broker(program, place) as broker:
                servers = ["--bootstrap-server", broker.bootstrap, "--topic", "orders"]
                if is_new:
                    rig.call([program, "topics", *servers, "--create"])
                    rig.call([program, "console-producer", *servers, "--compression-codec", "zstd"], stdin=records)
                read = rig.call([program, "console-consumer", *servers, "--from-beginning", "--max-messages", "1000"]).stdout
                expect(read == records, f"consumed:\n{read}")

    return work


def chart(packages):
    def work(rig):
        interpreter = rig.cache.python(SCHEMAS)
        helm = rig.cache.conda("kubernetes-helm", "4.2.0") / "bin/helm"
        source = packages.one("kalda-chart-*.tgz")
        expect_contains(rig.call([helm, "lint", "--strict", source]).stdout, "0 chart(s) failed")
        values = sorted((ROOM / "clients/packaged/charts").glob("*.yaml"))
        rig.call([interpreter, ROOM / "clients/packaged/manifests.py", helm, source, *values])

    return work


def chart_values(rig, *part):
    """The chart of the sources, so that it needs no package."""
    helm = rig.cache.conda("kubernetes-helm", "4.2.0") / "bin/helm"
    source = ROOM.parent / "packaging/helm/kalda"
    # Hundreds of renderings take longer than other clients may take.
    install(["env", f"HOME={rig.directory}", rig.cache.python(SCHEMAS), ROOM / "clients/packaged/values.py", helm, source, *part])


def checks(packages):
    yield Check("Python", "wheel: first record, three clients, pytest, killed programs", python(packages), alone=True)
    yield Check("Python", "wheel for other systems", elsewhere(packages))
    yield Check("Node", "npm packages: kafkajs, killed programs", node(packages))
    yield Check("Debian", "install, upgrade, remove and purge under systemd", Full(debian(packages)), alone=True)
    yield Check("Debian", "lintian", Full(lint(packages)))
    yield Check("RPM", "install and start under systemd", Full(rpm(packages)), alone=True)
    for archive in sorted(packages.folder.glob("kalda-*-linux-aarch64*.tar.gz")):
        yield Check("ARM", archive.name, Full(launched(archive, emulator)))
    for archive in packages.folder.glob("kalda-*-linux-x86_64.tar.gz"):
        yield Check("glibc 2.28", archive.name, Full(launched(archive, old_loader)))
    yield Check("Helm", "each value for protection applies or is refused, and secrets stay", chart_values)
    yield Check("Helm", "each value has an effect", Full(lambda rig: chart_values(rig, "each")))
    yield Check("Helm", "the manifests fit the schemas of Kubernetes", Full(chart(packages)))
