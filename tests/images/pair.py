"""A store of sets that becomes read-only after an I/O error, and a monitor that may exit when it sees that."""

import json
import os
import sys
import time
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from urllib.request import urlopen


class Store(BaseHTTPRequestHandler):
    is_read_only = False

    def answer(self, status, value):
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(value).encode())

    def do_GET(self):
        if self.path == "/read-only":
            self.answer(200, Store.is_read_only)
        else:
            self.answer(200, [int(item.split("/")[2]) for item in items if item.startswith(self.path + "/")])

    def do_POST(self):
        try:
            if not Store.is_read_only:
                os.write(log, f"{self.path}\n".encode())
                os.fsync(log)
                items.append(self.path)
        except OSError:
            Store.is_read_only = True
        self.answer(500 if Store.is_read_only else 200, None)


role, address, argument = sys.argv[1:]
while role == "monitor":
    time.sleep(0.05)
    try:
        if json.load(urlopen(f"http://{address}/read-only")) and argument == "exit":
            sys.exit(1)
    except (OSError, ValueError):
        pass
log = os.open(argument, os.O_WRONLY | os.O_APPEND | os.O_CREAT)
items = Path(argument).read_text().split()
host, port = address.rsplit(":", 1)
HTTPServer((host, int(port)), Store).serve_forever()
