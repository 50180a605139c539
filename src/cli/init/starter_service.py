"""A seat-booking service to start with: python3 starter_service.py HOST:PORT DATA_DIRECTORY

To see a violation, change `insert or ignore` to `insert or replace`.
"""

import json
import sqlite3
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

address, directory = sys.argv[1:]
lock = threading.Lock()
db = sqlite3.connect(f"{directory}/seats.db", isolation_level=None, check_same_thread=False)
db.execute("pragma journal_mode = wal")
db.execute("create table if not exists seats (seat integer primary key, holder integer)")


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        with lock:
            rows = db.execute("select holder from seats where seat = ?", self.numbers()).fetchall()
        self.respond(200, {"holder": rows[0][0] if rows else None})

    def do_PUT(self) -> None:
        self.change("insert or ignore into seats values (?, ?)")

    def do_DELETE(self) -> None:
        self.change("delete from seats where seat = ? and holder = ?")

    def numbers(self) -> list[int]:
        """The parts of /seats/SEAT or /seats/SEAT/HOLDER."""
        return [int(part) for part in self.path.split("/")[2:]]

    def change(self, statement: str) -> None:
        with lock:
            changed = db.execute(statement, self.numbers()).rowcount
        self.respond(200 if changed else 409, {})

    def respond(self, status: int, body: object) -> None:
        text = json.dumps(body).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)


host, port = address.rsplit(":", 1)
ThreadingHTTPServer.request_queue_size = 128
ThreadingHTTPServer((host, int(port)), Handler).serve_forever()
