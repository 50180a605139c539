"""A store of counters, an API in front of it, and a client that reports how its requests end."""

import collections
import http.client
import json
import os
import socket
import subprocess
import sys
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

role, address, *arguments = sys.argv[1:]
added = collections.defaultdict(list)


def ask(connection, method, path, body=None):
    try:
        connection.request(method, path, body)
        response = connection.getresponse()
        return response.status, response.getheader("Content-Type"), response.read()
    except http.client.RemoteDisconnected:
        return "close", None, b""
    except OSError:
        return "reset", None, b""


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def handle_any(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if role == "dying":
            os._exit(1)
        if role == "store":
            if self.command == "POST":
                added[self.path].append(1)
            status, body = 200, json.dumps({"n": len(added[self.path])}).encode()
        else:
            store, retried = arguments
            status = retried
            while str(status) == retried:
                status, _, body = ask(http.client.HTTPConnection(store), self.command, self.path)
        head = b"HTTP/1.1 %d X\r\nContent-Length: %d\r\n\r\n" % (status if isinstance(status, int) else 599, len(body))
        self.wfile.write(head + (b"" if self.command == "HEAD" else body))

    do_GET = do_POST = do_HEAD = handle_any


def observe(target, method, path, size):
    """Sends a request on a connection that has been used, until it fails."""
    connection = http.client.HTTPConnection(target)
    while (seen := ask(connection, method, path, bytes(size)))[0] == 200:
        time.sleep(0.2)
    return [seen[0], seen[1], b"502 Bad Gateway" in seen[2]]


def await_port(target):
    host, port = target.split(":")
    while socket.socket().connect_ex((host, int(port))):
        time.sleep(0.05)


if role == "observer":
    nginx, upstream = arguments
    cases = [("POST", "/small", 9), ("HEAD", "/head", 0), ("POST", "/large", 8 << 20), ("POST", "/close", 9)]
    for case in cases:
        dying = subprocess.Popen([sys.executable, __file__, "dying", upstream])
        for target in (upstream, nginx):
            await_port(target)
        print("real", json.dumps(observe(upstream if case[1] == "/close" else nginx, *case)), flush=True)
        dying.wait()
    print("compared", flush=True)
    while ask(http.client.HTTPConnection(address), "GET", "/")[0] != 200:
        time.sleep(0.1)
    for case in cases:
        print("injected", json.dumps(observe(address, *case)), flush=True)
    time.sleep(3600)
ThreadingHTTPServer.request_queue_size = 128
host, port = address.split(":")
ThreadingHTTPServer((host, int(port)), Handler).serve_forever()
