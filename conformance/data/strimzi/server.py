"""The part of Kubernetes' API that a pod of Strimzi uses: reading Secrets, with the token of the pod.

Arguments: the directory with the certificates.
"""
import base64
import http.server
import json
import pathlib
import ssl
import sys

FILES = pathlib.Path(sys.argv[1])
SECRETS = {
    "shop-all-0": ["shop-all-0.crt", "shop-all-0.key"],
    "shop-trust-bundle": ["cluster-ca.crt", "clients-ca.crt"],
    "shop-cluster-ca-cert": ["cluster-ca.crt"],
}


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        name = self.path.removeprefix("/api/v1/namespaces/apps/secrets/")
        if self.headers["Authorization"] != "Bearer token-of-the-pod":
            return self.send_error(401)
        if name not in SECRETS:
            return self.send_error(404)
        data = {key: base64.b64encode((FILES / key).read_bytes()).decode() for key in SECRETS[name]}
        body = json.dumps({"kind": "Secret", "data": data}).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


server = http.server.ThreadingHTTPServer(("127.0.0.1", 6443), Handler)
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain(FILES / "shop-all-0.crt", FILES / "shop-all-0.key")
server.socket = context.wrap_socket(server.socket, server_side=True)
print("listening", flush=True)
server.serve_forever()
