"""Sets of numbers over HTTP, and two programs that depend on them."""

import ctypes
import json
import os
import signal
import socket
import sys
import time
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from urllib.request import Request, urlopen

KEEPS_EVERY = 1
DIRECTORIES = [Path(name) for name in os.environ.get("DIRECTORIES", "/tmp").split()]
# With this many seconds, additions are written only at the end of a shutdown that long.
SHUTDOWN = float(os.environ.get("SHUTDOWN", "0"))
# From the first request of this run on, it answers every request with an error.
FATAL_RUN = int(os.environ.get("FATAL_RUN", "0"))
# If it is set, no other `Host` is served, and each request is first redirected to an absolute URL with that host.
ONLY_HOST = os.environ.get("ONLY_HOST")
unwritten = []


def write():
    # The handler of SIGTERM writes too, and must not find lines that are already in the file.
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
    for directory in DIRECTORIES:
        with (directory / "items").open("a") as file:
            file.writelines(line + "\n" for line in unwritten)
    unwritten.clear()
    signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGTERM])


class Store(BaseHTTPRequestHandler):
    has_failed = False

    def answer(self):
        if self.command == "POST":
            if int(self.path.split("/")[2]) % KEEPS_EVERY == 0:
                unwritten.append(self.path)
            if not SHUTDOWN:
                write()
        lines = (DIRECTORIES[0] / "items").read_text().split() + unwritten
        return json.dumps([int(line.split("/")[2]) for line in lines if line.startswith(self.path + "/")]).encode()

    def do_GET(self):
        if ONLY_HOST and not (self.headers["Host"] == ONLY_HOST and self.path.endswith("?again")):
            self.send_response(307 if self.headers["Host"] == ONLY_HOST else 400)
            self.send_header("Location", f"http://{ONLY_HOST}{self.path}?again")
            self.end_headers()
            return
        self.path = self.path.removesuffix("?again")
        if FATAL_RUN and self.path[1:].isdigit():
            # Each run has a range of keys of its own. They are kept in a file, since faults restart this process.
            with open("/tmp/ranges", "a+") as ranges:
                print(int(self.path[1:]) // 10_000, file=ranges)
                ranges.seek(0)
                Store.has_failed = len(set(ranges)) >= FATAL_RUN
        if Store.has_failed:
            self.send_error(503)
            return
        body = self.answer()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_POST(self):
        self.do_GET()


class Front(Store):
    def answer(self):
        return urlopen(Request(f"http://{sys.argv[2]}:8000{self.path}", method=self.command), timeout=5).read()


def shut_down(*_):
    time.sleep(SHUTDOWN)
    write()
    os._exit(0)


def work(on_loss):
    """Exits when the store is gone. With `segfault` it crashes then, and with `give-up` it never starts again."""
    if on_loss == "segfault-at-first" and not Path("/tmp/started").exists():
        Path("/tmp/started").touch()
        ctypes.string_at(0)
    if on_loss == "relapse" and Path("/tmp/gave-up").exists():
        # With `relapse LIVES SECONDS`, it is well again only after so many lives of that length.
        lives = Path("/tmp/gave-up").read_text()
        Path("/tmp/gave-up").write_text(lives + "x")
        time.sleep(float(sys.argv[4]) if len(lives) < int(sys.argv[3]) else 3600)
    try:
        while not Path("/tmp/gave-up").exists():
            socket.create_connection(("store", 8000), 2).close()
            time.sleep(0.2)
    except OSError:
        if on_loss == "segfault":
            ctypes.string_at(0)
        if on_loss in ("give-up", "relapse"):
            Path("/tmp/gave-up").touch()
    sys.exit(0 if on_loss == "give-up" else 1)


signal.signal(signal.SIGTERM, shut_down)
if sys.argv[1] == "worker":
    work(sys.argv[2])
time.sleep(float(os.environ.get("START", "0")))
write()
HTTPServer.request_queue_size = 128
HTTPServer(("", 8000), Store if sys.argv[1] == "store" else Front).serve_forever()
