"""Registers with ETags behind HTTPS and a bearer token, which it leaks wherever it can: PORT DATA CERT KEY."""

import base64
import json
import os
import ssl
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from urllib.parse import quote

TOKEN = os.environ["API_TOKEN"]
LEAK = [TOKEN, quote(TOKEN, safe=""), base64.b64encode(f"user:{TOKEN}".encode()).decode()]
STORE: dict[str, tuple[int, int | None]] = {}
LOCK = threading.Lock()


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle_any(self) -> None:
        sent = self.rfile.read(int(self.headers["Content-Length"] or 0))
        with LOCK:
            version, value = STORE.get(self.path, (0, None))
            if self.headers["Authorization"] != f"Bearer {TOKEN}":
                status = 401
            elif self.command == "GET":
                status = 200
            elif self.headers.get("If-Match", f'"{version}"') != f'"{version}"':
                status = 412
            elif int(sent) % 11 == 0:
                status = 429
            else:
                status, STORE[self.path] = 200, (version + 1, int(sent))
        body = json.dumps({"value": value, "debug": LEAK}).encode()
        self.send_response(status)
        self.send_header("ETag", f'"{version}"')
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self) -> None:
        self.handle_any()

    def do_PATCH(self) -> None:
        self.handle_any()


print("token", *LEAK, flush=True)
data = Path(sys.argv[2])
data.mkdir(parents=True, exist_ok=True)
(data / "config").write_text(TOKEN)
context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=sys.argv[3])
context.verify_mode = ssl.CERT_REQUIRED
context.verify_flags &= ~ssl.VERIFY_X509_STRICT
context.load_cert_chain(sys.argv[3], sys.argv[4])
server = ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Handler)
server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
server.serve_forever()
