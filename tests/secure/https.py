"""A register store behind HTTPS, a client certificate and Basic authentication: PORT USER:PASSWORD."""

import base64
import ssl
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

LOGIN = "Basic " + base64.b64encode(sys.argv[2].encode()).decode()
STORE: dict[str, str] = {}


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self) -> None:
        _, action, key, *value = self.path.split("/")
        status = {"moved": 307, "downgrade": 307}.get(action, 200)
        if self.headers["Authorization"] != LOGIN:
            status = 401
        elif action == "write":
            STORE[key] = value[0]
        body = STORE.get(key, "null").encode()
        origin = f"http://localhost:{sys.argv[1]}" if action == "downgrade" else ""
        self.send_response(status)
        self.send_header("Location", f"{origin}/read/{key}")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


class Server(ThreadingHTTPServer):
    request_queue_size = 64


context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile="ca.pem")
context.verify_mode = ssl.CERT_REQUIRED
context.verify_flags &= ~ssl.VERIFY_X509_STRICT
context.load_cert_chain("cert.pem", "key.pem")
server = Server(("127.0.0.1", int(sys.argv[1])), Handler)
server.socket = context.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
server.serve_forever()
