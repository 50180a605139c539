"""Orders that take effect once: api -> Redis -> worker -> ledger -> PostgreSQL.

An order's number is unique among all customers. The worker exits when it loses Redis, and relies on its restart policy.
"""

import json
import os
import signal
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.request import Request, urlopen

ROLE = sys.argv[1]
signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
if ROLE == "ledger":
    import psycopg
else:
    import redis

    broker = redis.Redis("broker", socket_timeout=2, decode_responses=True)
lock, db = threading.Lock(), None


def ask_ledger(method, path):
    return json.load(urlopen(Request(f"http://ledger:8000{path}", method=method), timeout=2))


def api(method, path):
    if method == "POST":
        return broker.lpush("orders", path)
    if path == "/backlog":
        return broker.llen("orders") + broker.llen("taken")
    return ask_ledger(method, path)


def ledger(method, path):
    global db
    numbers = [int(part) for part in path.split("/")[2:]]
    with lock:
        if db is None or db.closed:
            new = psycopg.connect("host=db user=shop dbname=postgres connect_timeout=2 tcp_user_timeout=2000")
            new.autocommit = True
            unique = "" if os.environ["BUG"] == "duplicates" else "UNIQUE"
            new.execute(f"CREATE TABLE IF NOT EXISTS orders (customer int, number int {unique})")
            db = new
        if method == "POST":
            return db.execute("INSERT INTO orders VALUES (%s, %s) ON CONFLICT DO NOTHING", numbers).rowcount
        return [number for (number,) in db.execute("SELECT number FROM orders WHERE customer = %s", numbers)]


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        body = json.dumps((api if ROLE == "api" else ledger)(self.command, self.path)).encode()
        self.wfile.write(b"HTTP/1.0 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))

    def do_POST(self):
        self.do_GET()


while ROLE == "worker":
    if order := broker.lindex("taken", -1) or broker.brpoplpush("orders", "taken", 1):
        try:
            ask_ledger("POST", order)
        except OSError as error:
            print("will try again:", error, flush=True)
            time.sleep(0.1)
        else:
            broker.lrem("taken", 1, order)
ThreadingHTTPServer.request_queue_size = 128
ThreadingHTTPServer(("", 8000), Handler).serve_forever()
