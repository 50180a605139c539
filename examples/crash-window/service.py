"""A single-node key-value store with a crash window: python3 service.py HOST:PORT DIRECTORY FIXED

Every write is appended to a log and synced before it is acknowledged. Every tenth write also saves
a checkpoint. The mistake: the checkpoint is overwritten in place, so for a few microseconds the
file is empty. A crash at that moment leaves a store that cannot start. With FIXED set to `true`,
the checkpoint is written to another file, which is then renamed.
"""
import json
import os
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

CHECKPOINT_EVERY = 10


class Store:
    def __init__(self, directory: Path, fixed: bool) -> None:
        self.checkpoint = directory / "checkpoint.json"
        self.fixed = fixed
        self.lock = threading.Lock()
        self.values: dict[str, object] = {}
        self.writes = 0
        self.log = (directory / "log").open("a+b")
        self.recover()

    def recover(self) -> None:
        offset = 0
        if self.checkpoint.exists():
            offset, self.values = json.loads(self.checkpoint.read_bytes())
        self.log.seek(offset)
        for line in self.log.readlines():
            if not line.endswith(b"\n"):  # A torn record was never acknowledged.
                self.log.truncate(offset)
                break
            key, value = json.loads(line)
            self.values[key] = value
            offset += len(line)
        self.log.seek(offset)
        os.fsync(self.log.fileno())

    def put(self, key: str, value: object) -> None:
        self.log.write(json.dumps([key, value]).encode() + b"\n")
        self.log.flush()
        os.fsync(self.log.fileno())
        self.values[key] = value
        self.writes += 1
        if self.writes % CHECKPOINT_EVERY == 0:
            self.save_checkpoint()

    def save_checkpoint(self) -> None:
        content = json.dumps([self.log.tell(), self.values]).encode()
        path = self.checkpoint.with_suffix(".new") if self.fixed else self.checkpoint
        with open(path, "wb") as file:  # This truncates the file.
            file.write(content)
            file.flush()  # A buffered file goes on after a short write.
            os.fsync(file.fileno())
        if self.fixed:
            path.replace(self.checkpoint)


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def answer(self, status: int, found: object) -> None:
        body = json.dumps({"value": found}).encode()
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self) -> None:
        with store.lock:
            found = store.values.get(self.path)
        self.answer(200, found)

    def do_PUT(self) -> None:
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        with store.lock:
            found = store.values.get(self.path)
            accepted = request.get("expected", found) == found
            if accepted:
                store.put(self.path, request["value"])
        self.answer(200 if accepted else 409, found)

    def log_message(self, format: str, *args: object) -> None:
        pass


class Server(ThreadingHTTPServer):
    request_queue_size = 128


address, directory, fixed = sys.argv[1:]
host, port = address.rsplit(":", 1)
store = Store(Path(directory), fixed == "true")
Server((host, int(port)), Handler).serve_forever()
