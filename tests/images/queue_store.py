"""Accepts items, and shows each a moment later. In the mode `late-write` it also stores them only then."""

import json
import os
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

address, directory, mode = sys.argv[1:]
log = os.open(f"{directory}/log", os.O_RDWR | os.O_CREAT | os.O_APPEND)
done = os.read(log, 1 << 24).decode().split()
pending = set()


def finish(item):
    if mode == "late-write":
        os.write(log, f"{item}\n".encode())
    done.append(item)
    pending.remove(item)


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        items = [int(item.split("/")[2]) for item in done if item.startswith(self.path + "/")]
        self.send_response_only(200)
        self.end_headers()
        self.wfile.write(json.dumps({"items": items, "pending": len(pending)}).encode())

    def do_POST(self):
        if mode == "correct":
            os.write(log, f"{self.path}\n".encode())
        pending.add(self.path)
        threading.Timer(0.3, finish, [self.path]).start()
        self.do_GET()


host, port = address.split(":")
ThreadingHTTPServer((host, int(port)), Handler).serve_forever()
