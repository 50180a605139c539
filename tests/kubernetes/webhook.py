"""An admission webhook that pins the tag `moving` of every workload to `next`, until its input closes.

It registers itself with `kubectl`, so start it through `cluster.sh run`.
"""

import base64
import json
import ssl
import subprocess
import sys
import tempfile
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path


class Review(BaseHTTPRequestHandler):
    def do_POST(self):
        review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        request = review.pop("request")
        patch = [
            {"op": "replace", "path": f"/spec/template/spec/containers/{at}/image", "value": "localhost/etcd:next"}
            for at, container in enumerate(request["object"]["spec"]["template"]["spec"]["containers"])
            if container["image"] == "localhost/etcd:moving"
        ]
        review["response"] = {"uid": request["uid"], "allowed": True}
        if patch:
            review["response"].update(patchType="JSONPatch", patch=base64.b64encode(json.dumps(patch).encode()).decode())
        body = json.dumps(review).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


server = ThreadingHTTPServer(("127.0.0.1", 0), Review)
with tempfile.TemporaryDirectory() as directory:
    certificate, key = Path(directory, "certificate"), Path(directory, "key")
    new = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=webhook -addext subjectAltName=IP:127.0.0.1"
    subprocess.run([*new.split(), "-out", certificate, "-keyout", key], check=True, capture_output=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    trusted = base64.b64encode(certificate.read_bytes()).decode()
server.socket = context.wrap_socket(server.socket, server_side=True)
threading.Thread(target=server.serve_forever, daemon=True).start()

configuration = {
    "apiVersion": "admissionregistration.k8s.io/v1",
    "kind": "MutatingWebhookConfiguration",
    "metadata": {"name": "pin"},
    "webhooks": [
        {
            "name": "pin.tribunal.test",
            "admissionReviewVersions": ["v1"],
            "sideEffects": "None",
            "clientConfig": {"url": f"https://127.0.0.1:{server.server_port}/", "caBundle": trusted},
            "rules": [
                {
                    "apiGroups": ["apps"],
                    "apiVersions": ["v1"],
                    "operations": ["UPDATE"],
                    "resources": ["deployments", "statefulsets"],
                }
            ],
        }
    ],
}
subprocess.run(["kubectl", "create", "--filename=-"], input=json.dumps(configuration).encode(), check=True)
sys.stdin.read()
subprocess.run(["kubectl", "delete", "mutatingwebhookconfiguration/pin"], check=True)
