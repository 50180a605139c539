"""A store at n1, to which other nodes forward: python3 replica.py ADDRESS STORE DIRECTORY BUG

BUG says what a node does when the store does not answer (`abort`, `exit`, `deadlock`, or `deadlock-once`,
which needs the file `armed`), or when its disk fails (`abort-on-error`, `hang-on-error`). With `second-start`,
writes hang at the other nodes from their second start to their third.
"""
import os
import resource
import sys
import threading
import urllib.request
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

ADDRESS, STORE, DIRECTORY, BUG = sys.argv[1:]
resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
lock = threading.Lock()
broken = threading.Event()
values = {}
log = os.open(f"{DIRECTORY}/log", os.O_RDWR | os.O_CREAT | os.O_APPEND)
with open(f"{DIRECTORY}/log", "rb") as file:
    values.update(line.split() for line in file)
is_armed = BUG == "deadlock-once" and ADDRESS != STORE and os.path.exists("armed")
if is_armed:
    os.remove("armed")
if BUG == "second-start" and ADDRESS != STORE:
    with open("starts", "a") as starts:
        if starts.tell() == 1:
            broken.set()
        starts.write(".")


def store(key, value):
    with lock:
        if value:
            try:
                os.write(log, key + b" " + value + b"\n")
                values[key] = value
                os.fsync(log)
            except OSError as error:
                print(f"panic: {error}" if BUG == "abort-on-error" else error, flush=True)
                if BUG == "abort-on-error":
                    os.abort()
                threading.Event().wait()
        return 200, values.get(key, b"null")


def forward(key, value):
    if value and broken.is_set():
        threading.Event().wait()
    request = urllib.request.Request(f"http://{STORE}{key.decode()}", data=value or None)
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=0.7) as reply:
            return 200, reply.read()
    except OSError:
        if BUG == "abort":
            os.abort()
        if BUG == "exit":
            os._exit(3)
        if BUG == "deadlock" or is_armed:
            print("waiting for the store", flush=True)
            broken.set()
        return 504, b"null"


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        value = self.rfile.read(int(self.headers.get("content-length", 0)))
        serve = store if ADDRESS == STORE else forward
        status, body = (200, b"null") if self.path == "/" else serve(self.path.encode(), value)
        self.send_response(status)
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_POST = do_GET

    def log_message(self, *_):
        pass


class Server(ThreadingHTTPServer):
    request_queue_size = 128

    def handle_error(self, *_):
        pass


host, port = ADDRESS.rsplit(":", 1)
print("started", flush=True)
Server((host, int(port)), Handler).serve_forever()
