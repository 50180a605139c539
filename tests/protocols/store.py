"""A correct store that logs its logins: ADDRESS. Or its client program: client once|twice."""

import base64
import json
import sys
import threading
import time
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, urlsplit

VALUES = {}
RESPONSES = {}
LOCK = threading.Lock()


class Handler(BaseHTTPRequestHandler):
    def key(self):
        return parse_qs(urlsplit(self.path).query).get("key", [""])[0]

    def reply(self, status, body):
        self.wfile.write(f"HTTP/1.0 {status} X\r\n\r\n{json.dumps(body)}".encode())

    def do_GET(self):
        if login := self.headers["Authorization"]:
            print(login, base64.b64decode(login.split()[1]).decode(), flush=True)
        self.reply(200, {"value": VALUES.get(self.key())})

    def do_PUT(self):
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        with LOCK:
            old = VALUES.get(self.key())
            written = request.get("expected", old) == old
            if written:
                VALUES[self.key()] = request["value"]
        self.reply(200, {"written": written})

    def do_POST(self):
        """An idempotent increment. One is slow, and its resends get 409 meanwhile."""
        name = self.headers["Idempotency-Key"]
        with LOCK:
            first = name not in RESPONSES
            RESPONSES.setdefault(name, (409, {}))
            slow = first and len(RESPONSES) == 40
        if first:
            time.sleep(2 if slow else 0)
            with LOCK:
                VALUES[self.key()] = VALUES.get(self.key(), 0) + 1
                RESPONSES[name] = (200, {"value": VALUES[self.key()]})
        self.reply(*RESPONSES[name])


def client(twice):
    node = json.loads(sys.stdin.readline())["node"]
    print(json.dumps({"hello": 1}), flush=True)
    for count, line in enumerate(sys.stdin):
        op = json.loads(line)
        connection = HTTPConnection(node)
        if op["f"] == "read":
            connection.request("GET", f"/kv?key={op['key']}")
        else:
            connection.request("PUT", f"/kv?key={op['key']}", json.dumps(op))
        response = json.dumps({"type": "ok", **json.load(connection.getresponse())})
        print(response, flush=True)
        if twice and count == 15:
            time.sleep(0.005)
            print(response, flush=True)


if sys.argv[1] == "client":
    client(sys.argv[2] == "twice")
else:
    host, port = sys.argv[1].split(":")
    ThreadingHTTPServer.request_queue_size = 128
    ThreadingHTTPServer((host, int(port)), Handler).serve_forever()
