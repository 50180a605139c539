"""A stateless HTTP front end of Redis, and its client program: shop.py serve ADDRESS | client | version."""
import json
import os
import socket
import sys
import urllib.request
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

VERSION = "shop 1.0"


def redis(*words):
    host, port = os.environ["DB"].rsplit(":", 1)
    with socket.create_connection((host, int(port)), timeout=0.5) as connection:
        connection.sendall(" ".join(words).encode() + b"\r\n")
        lines = connection.makefile()
        first = lines.readline().strip()
        if not first or first[0] == "-":
            raise OSError(first)
        return lines.readline().strip() if first[0] == "$" and first != "$-1" else None


class App(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    mode = "normal"

    def respond(self, status, value=None):
        body = json.dumps({"value": value}).encode()
        self.wfile.write(f"HTTP/1.1 {status} X\r\nContent-Length: {len(body)}\r\n\r\n".encode() + body)

    def do_GET(self):
        match self.path.split("/")[1:]:
            case ["mode"]:
                self.respond(200, App.mode)
            case ["mode", mode]:
                App.mode = mode
                self.respond(200)
            case ["kv", key]:
                self.forward("GET", key)

    def do_PUT(self):
        self.forward("SET", *self.path.split("/")[2:])

    def forward(self, *words):
        try:
            value = redis(*words)
            self.respond(200, value and int(value))
        except OSError:
            self.respond(504)


match sys.argv[1:]:
    case ["version"]:
        print(VERSION)
    case ["serve", address]:
        # It exits unless the database was started first.
        redis("PING")
        print(VERSION, os.environ.get("GREETING"), flush=True)
        host, port = address.rsplit(":", 1)
        ThreadingHTTPServer.request_queue_size = 128
        ThreadingHTTPServer((host, int(port)), App).serve_forever()
    case ["mode", address, mode]:
        urllib.request.urlopen(f"http://{address}/mode/{mode}")
    case ["is", address, mode]:
        sys.exit(json.load(urllib.request.urlopen(f"http://{address}/mode"))["value"] != mode)
    case ["ids"]:
        input()
        print('{"hello":1}', flush=True)
        for _ in sys.stdin:
            print(json.dumps({"type": "ok", "value": os.urandom(16).hex()}), flush=True)
    case ["client"]:
        hello = json.loads(input())
        print('{"hello":1}', flush=True)
        for line in sys.stdin:
            try:
                urllib.request.urlopen(f"http://{hello['node']}/mode", timeout=5)
                print(json.dumps({"type": "ok", "value": hello["name"] == "app2"}), flush=True)
            except OSError:
                print('{"type":"fail"}', flush=True)
