"""Seats, registers and stacks over HTTP, with one switchable flaw: flawed_store.py HOST:PORT DIRECTORY FLAW."""

import json
import os
import random
import signal
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

address, directory, flaw = sys.argv[1:]
path, lock, values, written = f"{directory}/log", threading.Lock(), {}, {}
has_restarted = os.path.exists(path)
if has_restarted and flaw != "forgets":
    with open(path) as file:
        for line in file:
            key, value, written[key] = json.loads(line)
            values[key] = value
if flaw == "forgets-preloaded":
    values = {key: value for key, value in values.items() if int(key) < 2_100_000_000}
damaged = set(values) if flaw in ("unreadable", "stalls") else set()
garbled, stacks = set(), {}
log = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND)
if flaw == "crashes-at-shutdown":
    signal.signal(signal.SIGTERM, lambda *_: os.abort())


def read(key):
    lifetime = {"expires": 1.5, "preloaded-expires": 2 if int(key) >= 2_100_000_000 else 1e9}.get(flaw, 1e9)
    return values.get(key) if time.time() - written.get(key, 0) < lifetime else None


def store(key, value):
    values[key], written[key] = value, time.time()
    damaged.discard(key)
    os.write(log, json.dumps([key, value, written[key]]).encode() + b"\n")
    if flaw == "expires":
        os.fsync(log)


def execute(operation, key, value=None):
    if flaw == "limps" and has_restarted and random.random() < 0.4 or operation == "read" and key in damaged:
        return 500, "internal error"
    if flaw == "locks-a-key" and has_restarted and operation != "read" and key.endswith("0001"):
        return 500, "locked by a process that is gone"
    if flaw == "expires-unreadably" and operation == "read" and int(key) >= 2_100_000_000:
        is_old = time.time() - written.get(key, 1e18) > 2
        return (200, None) if is_old and has_restarted else (503, "expired") if is_old else (200, read(key))
    if operation == "enqueue":
        return 200, stacks.setdefault(key, []).append(int(value))
    if operation == "dequeue":
        return 200, stacks[key].pop() if stacks.get(key) else None
    if operation == "read":
        return 200, read(key)
    if operation == "acquire" and read(key) is None:
        store(key, time.time_ns() // 1000)
        return 200, read(key)
    if operation == "release" and flaw == "keeps-locks" and has_restarted and random.random() < 0.5:
        return 500, "internal error"
    if operation in ("acquire", "release"):
        if operation == "acquire" or read(key) != int(value):
            return 409, "held by another"
        return 200, store(key, None)
    if operation == "erase":
        return 200, store(key, None)
    applies = {"write": True, "reserve": read(key) is None, "cancel": read(key) == int(value)}[operation]
    if applies:
        store(key, None if operation == "cancel" else int(value))
    return 200, applies


class Handler(BaseHTTPRequestHandler):
    protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

    def do_GET(self):
        with lock:
            status, result = execute(*self.path.split("/")[1:])
        time.sleep(5 if flaw == "stalls" and status == 500 else 0)
        body = json.dumps({"result": result}).encode()
        if flaw == "truncates" and has_restarted and self.path.startswith("/read") and random.random() < 0.3:
            body = body[:-1]
        key = self.path.split("/")[2]
        if flaw == "garbles-once" and has_restarted and int(key) >= 2_100_000_000 and key not in garbled:
            garbled.add(key)
            body = body[:-1]
        self.send_response_only(status)
        if flaw == "omits-bodies" and has_restarted and self.path.startswith("/read") and random.random() < 0.1:
            body, self.close_connection = b"", True
        else:
            self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_PUT = do_GET


host, port = address.rsplit(":", 1)
ThreadingHTTPServer.request_queue_size = 128
ThreadingHTTPServer((host, int(port)), Handler).serve_forever()
