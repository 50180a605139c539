"""A register store with a start-up banner about its lock. Usage: banner_store.py ADDRESS DIRECTORY BUG

After a kill, `corrupt` never starts again, and `stale-lock` finds its own lock. `recovered-once` survives the
first kill, with a line that its first start did not print, and not the second.
"""

import os
import sys
import time
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

address, directory, bug = sys.argv[1:]
starts = Path(directory, "starts")
with starts.open("a") as file:
    file.write(".")
earlier = len(starts.read_text()) - 1
print(f"{time.time()} [{os.getpid()}] acquired the lock on {directory}", flush=True)
if earlier and bug == "recovered-once":
    print("removing the old pid file", flush=True)
if earlier > (bug == "recovered-once"):
    sys.exit("fatal: the lock is held" if bug == "stale-lock" else "fatal: the state is corrupt")


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        path = Path(directory + self.path)
        self.wfile.write(b"HTTP/1.0 200 OK\r\n\r\n" + (path.read_bytes() if path.exists() else b"null"))

    def do_PUT(self):
        new = Path(directory, "new")
        new.write_bytes(self.rfile.read(int(self.headers["Content-Length"])))
        new.rename(directory + self.path)
        self.do_GET()


host, port = address.split(":")
HTTPServer.request_queue_size = 64
HTTPServer((host, int(port)), Handler).serve_forever()
