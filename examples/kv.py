"""A replicated key-value store with a mistake: python3 kv.py HOST:PORT LEADER FOLLOWER...

The leader copies each write to its followers, which send clients on to the leader. A compare-and-set
looks at the value before it takes the lock: two clients may both replace the same value.
"""
import json
import sys
import threading
import time
import urllib.request
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

me, leader, *followers = sys.argv[1:]
store, lock = {}, threading.Lock()


def copy(key, value):
    for follower in followers:
        body = json.dumps({"value": value}).encode()
        try:
            urllib.request.urlopen(f"http://{follower}/copy/{key}", body, timeout=1).close()
        except OSError:
            pass  # It stays behind.


class Node(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def answer(self, status, body, **headers):
        text = json.dumps(body).encode()
        self.send_response(status)
        for name, value in {"Content-Length": str(len(text)), **headers}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(text)

    def do_GET(self):
        _, what, *key = self.path.split("/")
        if what == "status":
            self.answer(200, {"leads": me == leader})
        elif me != leader:
            self.answer(307, {}, Location=f"http://{leader}{self.path}")
        else:
            self.answer(200, {"value": store.get(key[0])})

    def do_POST(self):
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        _, what, key = self.path.split("/")
        if what == "copy":
            store[key] = body["value"]
            return self.answer(200, {})
        if me != leader:
            return self.answer(307, {}, Location=f"http://{leader}{self.path}")
        found = store.get(key)
        if "expected" in body and found != body["expected"]:
            return self.answer(409, {"found": found})
        time.sleep(0.001)
        with lock:
            store[key] = body["value"]
            copy(key, body["value"])
        self.answer(200, {"found": found})

    def log_message(self, *_):
        pass


ThreadingHTTPServer((me.split(":")[0], int(me.split(":")[1])), Node).serve_forever()
