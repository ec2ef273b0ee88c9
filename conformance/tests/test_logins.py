"""A new user logs in with the settings that `kalda user create` prints, and with the names of kcat and rpk."""
import pathlib
import re
import shlex
import subprocess
from collections.abc import Callable, Iterator

import pytest

from fixtures.broker import free_ports

Shell = Callable[[str], subprocess.CompletedProcess[str]]


@pytest.fixture
def shell(binary: str, directory: pathlib.Path) -> Iterator[Shell]:
    """Runs commands beside a secured node, with the profiles `admin` (a password) and `node` (a certificate)."""

    def run(line: str) -> subprocess.CompletedProcess[str]:
        variables = {"HOME": str(directory), "PATH": f"{pathlib.Path(binary).parent}:/usr/bin:/bin"}
        done = subprocess.run(
            shlex.split(line), cwd=directory, env=variables, input="hello\n", capture_output=True, text=True, timeout=60
        )
        assert done.returncode == 0, done
        return done

    ports = dict(zip(["9092", "9093", "9094", "9404"], free_ports(4), strict=True))
    run(f"kalda secure --dir keys --hosts 127.0.0.1 --data-dir {directory}/kalda-data")
    for file in (directory / "keys").glob("*.properties"):
        file.write_text(re.sub(":(909[234]|9404)", lambda it: f":{ports[it[1]]}", file.read_text()))
    run("kalda storage format -c keys/127.0.0.1.properties -t MkU3OEVBNTcwNTJENDM2Qg --standalone")
    run("kalda start -daemon keys/127.0.0.1.properties")
    try:
        run("kalda profile create admin -F keys/client.properties")
        certificate = "-X tls.ca=keys/ca.pem -X tls.cert=keys/127.0.0.1.pem -X tls.key=keys/127.0.0.1.pem"
        run(f"kalda profile create node -b 127.0.0.1:{ports['9094']} {certificate}")
        yield run
    finally:
        run("kalda stop --dir kalda-data")


def test_new_user(shell: Shell, directory: pathlib.Path) -> None:
    shell("kalda topic create shop.orders other --profile node")
    created = shell("kalda user create svc --role admin --prefix shop. --profile admin")
    password = created.stdout.split()[-1]
    java, librdkafka = created.stderr.replace("PASSWORD", password).strip().split("\n\n")
    (directory / "java").write_text(java)
    (directory / "librdkafka").write_text(librdkafka + "\n")
    shell("kcat -F librdkafka -P -t shop.orders")
    address = java.splitlines()[1].removeprefix("bootstrap.servers=")
    login = f"-X user=svc -X pass={password}"
    rpk = f"-X brokers={address} -X tls.ca=keys/ca.pem {login}"
    assert not shell(f"kalda profile create svc {rpk}").stderr
    assert "does not work" in shell(f"kalda profile create wrong {rpk}x").stderr
    assert password not in shell("kalda profile describe svc").stdout
    over_admin = f"--profile admin {login}"
    for way in ["-F java", "-F librdkafka", rpk, "--profile svc", over_admin]:
        assert shell(f"kalda consume shop.orders -e {way}").stdout == "hello\n"
        topics = shell(f"kalda topic list {way}").stdout
        assert "shop.orders" in topics and "other" not in topics
        shell(f"kalda group list {way}")
        assert "hello" in shell(f"kalda topic export shop.orders {way}").stdout
    (directory / "password").write_text(f"{password}x\n")
    shell("kalda user alter svc --password-file password --profile admin")
    assert "shop.orders" in shell("kalda topic list --profile wrong").stdout


def test_first_request_after_the_login_can_be_large(shell: Shell, directory: pathlib.Path) -> None:
    shell("kalda topic create shop.orders --profile admin")
    created = shell("kalda user create svc --role writer --prefix shop. --profile admin")
    settings = created.stderr.replace("PASSWORD", created.stdout.split()[-1]).split("\n\n")[1]
    (directory / "librdkafka").write_text(settings)
    (directory / "record").write_bytes(b"x" * 600_000)
    # Under another name, the bootstrap connection gets the metadata, and a second one only the record.
    port = settings.splitlines()[1].rpartition(":")[2]
    options = f"-b localhost:{port} -X ssl.endpoint.identification.algorithm=none -X retries=0 -X message.timeout.ms=20000"
    shell(f"kcat -F librdkafka {options} -P -t shop.orders record")
    assert len(shell("kalda consume shop.orders -e --profile admin").stdout) == 600_001
