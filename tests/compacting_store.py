"""Sets in a log. A compaction never ends, and with COMPACTION=in-place it truncates the log first."""

import json
import os
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

LOG = Path(sys.argv[2], "log")
LOG.touch()
entries = [line.split() for line in LOG.read_text().splitlines()]


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        action, key, *value = self.path.split("/")[1:]
        if action == "add":
            with LOG.open("a") as log:
                log.write(f"{key} {value[0]}\n")
            entries.append([key, *value])
        elif action == "compact":
            if os.environ["COMPACTION"] == "in-place":
                LOG.write_text("")
            print("compacting", flush=True)
            threading.Event().wait()
        body = json.dumps([int(item) for owner, item in entries if owner == key]).encode()
        self.wfile.write(b"HTTP/1.0 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))


host, port = sys.argv[1].split(":")
ThreadingHTTPServer.request_queue_size = 128
ThreadingHTTPServer((host, int(port)), Handler).serve_forever()
