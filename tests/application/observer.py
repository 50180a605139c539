"""Services that report what they see of each other. The back serves registers too, so that a run has a verdict."""

import http.client
import json
import os
import socket
import sys
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

values = {}


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self):
        ends = [self.client_address[0], self.connection.getsockname()[0]]
        body = json.dumps({"value": values.get(self.path), "ends": ends, "host": socket.gethostname()}).encode()
        self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))

    def do_PUT(self):
        key, value = self.path.rsplit("/", 1)
        values[key] = int(value)
        self.do_GET()


def look(name, port):
    connection = http.client.HTTPConnection(name, port)
    try:
        connection.request("GET", "/")
        seen = json.load(connection.getresponse())
    except OSError as error:
        return type(error).__name__
    return seen["host"], seen["ends"] == [connection.sock.getsockname()[0], connection.sock.getpeername()[0]]


if sys.argv[1] == "back":
    ThreadingHTTPServer(("", 8000), Handler).serve_forever()
# Opened at once and kept, as a pool does.
kept = http.client.HTTPConnection("back", 8000)
kept.connect()
names = [look(name, 8000) for name in ("back", "alias", "linked", "own-name")]
print("seen", names, look("back", 8001), os.environ["TEXT"], os.environ["NUMBER"], os.getuid(), flush=True)
while True:
    kept.request("GET", "/kept/17")
    kept.getresponse().read()
    time.sleep(0.1)
