"""Starts servers with the protocols of S3, Google Cloud Storage and Azure on loopback, and runs the contract of
crates/bucket against each. Every store has its endpoint and its login in its options, so no request leaves the machine.
"""
import argparse
import base64
import contextlib
import dataclasses
import email.utils
import hashlib
import hmac
import json
import os
import pathlib
import re
import socket
import subprocess
import tempfile
import time
import urllib.request

from .broker import free_ports
from .cache import ROOM, Cache, Unprepared

SEAWEEDFS = "4.18"
AZURITE = "3.35.0"
READY_SECONDS_MAX = 90
BUCKET = "kalda"


@dataclasses.dataclass(frozen=True)
class Store:
    url: str
    options: dict


@contextlib.contextmanager
def serving(command, directory, prepare):
    """Runs a server. `prepare` is repeated until it raises no OSError."""
    output = pathlib.Path(directory) / "store.log"
    with open(output, "wb") as log:
        process = subprocess.Popen([str(part) for part in command], stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd=directory)
    try:
        deadline = time.monotonic() + READY_SECONDS_MAX
        while True:
            try:
                prepare()
                break
            except OSError as problem:
                if process.poll() is not None or time.monotonic() > deadline:
                    raise Unprepared(f"{command[0]}: {problem}\n{output.read_text(errors='replace')[-4000:]}") from None
                time.sleep(0.2)
        yield
    finally:
        process.kill()
        process.wait()


def request(method, url, data=None, headers=None):
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    opener.open(urllib.request.Request(url, data, headers or {}, method=method), timeout=10).close()


@contextlib.contextmanager
def seaweedfs(cache, directory, user="kalda"):
    weed = cache.conda("seaweedfs", SEAWEEDFS) / "bin/weed"
    ports = dict(zip([f"{part}.port{kind}" for part in ("master", "volume", "filer", "s3") for kind in ("", ".grpc")], free_ports(8)))
    keys = {"access_key_id": "kalda", "secret_access_key": "not-a-secret"}
    identity = {"name": user, "credentials": [{"accessKey": keys["access_key_id"], "secretKey": keys["secret_access_key"]}], "actions": ["Admin", "Read", "Write", "List"]}
    (pathlib.Path(directory) / "s3.json").write_text(json.dumps({"identities": [identity]}))
    command = [weed, "server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false", "-master.volumeSizeLimitMB=256", "-volume.max=64", "-filer", "-s3", "-s3.config=s3.json", "-s3.port.iceberg=0", *(f"-{name}={port}" for name, port in ports.items())]

    def prepare():
        socket.create_connection(("127.0.0.1", ports["s3.port"])).close()
        # A bucket is a folder of the filer. The write also waits for a volume.
        request("PUT", f"http://127.0.0.1:{ports['filer.port']}/buckets/{BUCKET}/ready", b"x")

    with serving(command, directory, prepare):
        yield Store(f"s3://{BUCKET}/a/prefix", {"endpoint": f"http://127.0.0.1:{ports['s3.port']}", **keys})


@contextlib.contextmanager
def seaweedfs_as_google(cache, directory):
    """Google's XML API is that of S3, except for logins and conditions. fake-gcs-server 1.56 cannot write through it."""
    with seaweedfs(cache, directory, user="anonymous") as store:
        yield Store(f"gs://{BUCKET}/a/prefix", {"endpoint": store.options["endpoint"], "anonymous": "true"})


@contextlib.contextmanager
def azurite(cache, directory):
    server = cache.node([f"azurite@{AZURITE}"]) / "node_modules/.bin/azurite-blob"
    (port,) = free_ports(1)
    account, key = "kalda", base64.b64encode(b"not-a-secret").decode()
    endpoint = f"http://127.0.0.1:{port}/{account}"
    command = ["env", f"AZURITE_ACCOUNTS={account}:{key}", server, "--blobHost", "127.0.0.1", "--blobPort", port, "--inMemoryPersistence", "--disableTelemetry", "--skipApiVersionCheck", "--silent"]

    def prepare():
        # https://learn.microsoft.com/rest/api/storageservices/authorize-with-shared-key
        headers = {"x-ms-date": email.utils.formatdate(usegmt=True), "x-ms-version": "2023-11-03"}
        signed = "PUT" + "\n" * 12 + "".join(f"{name}:{value}\n" for name, value in headers.items()) + f"/{account}/{account}/{BUCKET}\nrestype:container"
        signature = base64.b64encode(hmac.digest(base64.b64decode(key), signed.encode(), hashlib.sha256)).decode()
        request("PUT", f"{endpoint}/{BUCKET}?restype=container", headers={**headers, "Authorization": f"SharedKey {account}:{signature}"})

    with serving(command, directory, prepare):
        yield Store(f"az://{BUCKET}/a/prefix", {"connection_string": f"AccountName={account};AccountKey={key};BlobEndpoint={endpoint}"})


SERVERS = {"SeaweedFS": seaweedfs, "XML API of Google": seaweedfs_as_google, "Azurite": azurite}


def main():
    parser = argparse.ArgumentParser(prog="conformance/object-stores", description="The contract of crates/bucket against real servers.")
    parser.add_argument("--only", metavar="REGEX", default="", help="use only servers whose name matches")
    options = parser.parse_args()
    cache = Cache(os.environ.get("KALDA_CONFORMANCE_CACHE") or os.path.expanduser("~/.cache/kalda-conformance"))
    # The binary turns the feature `cloud` on.
    test = ["cargo", "test", "--quiet", "-p", "kalda", "-p", "kalda-bucket", "--test", "contract", "--", "--ignored"]
    passed = []
    for name, server in SERVERS.items():
        if not re.search(options.only, name):
            continue
        try:
            with tempfile.TemporaryDirectory(prefix="kalda-store-") as directory, server(cache, directory) as store:
                words = " ".join([store.url, *(f"{option}={value}" for option, value in store.options.items())])
                done = subprocess.run(test, cwd=ROOM.parent, env={**os.environ, "KALDA_TEST_STORE": words}, capture_output=True, text=True)
            problem = done.stdout + done.stderr if done.returncode else ""
        except Unprepared as unprepared:
            problem = str(unprepared)
        print(f"{'FAIL' if problem else 'ok'}  {name}  the contract of an object store\n{problem}".rstrip(), flush=True)
        passed.append(not problem)
    return 0 if passed and all(passed) else 1
