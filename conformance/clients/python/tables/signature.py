"""Reads requests as JSON, and compares their signatures with those of AWS's own signer."""
import json
import sys

from botocore.auth import SigV4Auth  # type: ignore[import-not-found]
from botocore.awsrequest import AWSRequest  # type: ignore[import-not-found]
from botocore.credentials import Credentials  # type: ignore[import-not-found]

signer = SigV4Auth(Credentials("made-up", "made/up+secret"), "glue", "eu-west-1")
for sent in json.load(sys.stdin):
    headers = {name: value for name, value in sent["headers"].items() if name.startswith("x-amz-")}
    request = AWSRequest(sent["method"], f"http://{sent['headers']['host']}{sent['path']}", headers, sent["body"].encode())
    request.context["timestamp"] = headers["x-amz-date"]
    assert headers["x-amz-content-sha256"] == signer.payload(request) and headers["x-amz-security-token"] == "session", sent
    signature = signer.signature(signer.string_to_sign(request, signer.canonical_request(request)), request)
    assert sent["headers"]["authorization"].endswith(f"Signature={signature}"), sent
