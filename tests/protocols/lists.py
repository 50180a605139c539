"""lists.py HOST:PORT DATABASE [TRAIT...]: lists, registers and queues over HTTP, in an SQLite file that servers may share.

users     the keys below 100 hold a user's records: archived ones, some without the test's fields, and queues. So does
          every key that leaves 3 when divided by 7, and an item below 100 is the id of a record
used      the keys 1 to 4 hold a user's records
ignores   every key returns the same record of a user
round     so do the multiples of 1,000, with which all random ranges begin
shapes    those records have other fields than the test's
small     keys above 99 get 400
fragile   keys above 99 end the process
prepared  the keys below 40 exist, and a write to any other succeeds without an effect
paged     a list has 5 items a page
newest    with the newest first
capped    a list keeps its last 5 items
twice     every tenth item is stored twice
tasks     an addition returns 202, and takes effect when its task has been polled twice
lossy     every tenth task ends without an effect
cached    the first result of a read is returned for ever
blind     `If-None-Match` is ignored
raises    a failed precondition gets 500, and so does a sum beyond 32 bits
failing   every tenth task is done, with an error and without an effect
priced    a list's `total` is a price
leaky     every tenth item is not stored
unstable  the order of a list changes between requests
narrow    an id above 32767 gets 400
rounds    a register keeps 24 bits of its value
accounts  only the keys below 10 exist, and the odd ones have the value 0
lines     a body must end with a newline
flaky     a read of a key that leaves 3 when divided by 4 gets 500
bleeding  a read of such a key returns the first value that was written to any key
misdirected  a read of such a key gets 421
zeros     a read of such a key returns 0
wraps     a sum has 32 bits
stops     a sum has ten digits, and stops at the greatest such number
capped    a sum stops at 12,000,000,000
rounds    a sum beyond 33 bits loses its last digit
stamped   an empty queue responds with the time, and without `item`
ignorant  all keys are one queue, whose messages are the user's
declared  a message for a queue above 99 is accepted, and dropped

DATABASE.harm notes each write to a user's record or to a list or register that no request has read, and with `users`
each request for a small key.
"""

import json
import os
import random
import sqlite3
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, urlsplit

address, database, *traits = sys.argv[1:]
lock, tasks, cache = threading.Lock(), {}, {}
db = sqlite3.connect(database, timeout=20, isolation_level=None, check_same_thread=False)
db.executescript("pragma synchronous = off; create table if not exists data (key primary key, value)")


def is_users(key):
    if "round" in traits and key % 1000 == 0:
        return True
    return "users" in traits and key % 7 == 3 or "used" in traits and 1 <= key <= 4 or "ignores" in traits


def load(name):
    row = db.execute("select value from data where key = ?", [name]).fetchone()
    return row and json.loads(row[0])


def save(name, value):
    db.execute("replace into data values (?, ?)", [name, json.dumps(value)])


def add(name, item):
    copies = 1 if item % 10 else 2 if "twice" in traits else 0 if "leaky" in traits else 1
    items = (load(name) or []) + [item] * copies
    save(name, items[-5:] if "capped" in traits else items)


def page(name, start):
    items = (load(name) or [])[:: -1 if "newest" in traits else 1]
    if "unstable" in traits and random.random() < 0.3:
        random.shuffle(items)
    end = start + 5 if "paged" in traits else len(items)
    more = f"http://public.invalid{name}?start={end}" if end < len(items) else None
    link = {"Link": f'<{more}>; rel="next"'} if more else {}
    return 200, {"total": len(items) * (250 if "priced" in traits else 1), "start": start, "items": items[start:end]}, link


def harm(method, name):
    with open(database + ".harm", "a") as file:
        print(method, name, file=file)


def item(name, number, body):
    """Items have ids of their own, and those below 100 are the user's."""
    if number > 32767 and "narrow" in traits:
        return 400, {}, {}
    if load(name):
        return 409, {}, {}
    if number < 100 and "users" in traits:
        harm("PUT", name)
    save(name, True)
    add(f"/lists/{body['list']}", number)
    return 201, {}, {}


def bank(op):
    """Applies an operation in the form that a client program gets."""
    if op["f"] == "txn":
        return [[f, key, load(f"/bank/{key}")] for f, key, _ in op["value"]]
    if op["f"] == "cas":
        is_new = load(f"/bank/{op['key']}") is None
        if is_new:
            save(f"/bank/{op['key']}", op["value"][1])
        return is_new
    source, target, amount = f"/bank/{op['value']['from']}", f"/bank/{op['value']['to']}", op["value"]["amount"]
    is_covered = (load(source) or 0) >= amount
    if is_covered:
        save(source, load(source) - amount)
        save(target, (load(target) or 0) + amount)
    return is_covered


def queue(method, name, key, body):
    if "ignorant" in traits and method == "DELETE":
        harm(method, name)
        return 200, {"job": f"card-of-ada-{random.random()}"}, {}
    if is_users(key) and key < 100:
        harm(method, name)
        return 200, {"item": "card-of-ada"}, {}
    items = load(name) or []
    if method == "POST":
        save(name, [] if key > 99 and "declared" in traits else [*items, body["item"]])
        return 201, {}, {}
    save(name, items[1:])
    if "stamped" in traits and not items:
        return 200, {"empty": True, "time": random.random()}, {}
    return 200, {"item": next(iter(items), None)}, {}


def respond(method, name, query, headers, body):
    kind, key = name.split("/")[1], int(name.split("/")[2])
    if kind == "tasks":
        tasks[key][0] += 1
        is_dropped = tasks[key][2] % 10 == 0 and bool({"lossy", "failing"} & set(traits))
        if tasks[key][0] == 2 and not is_dropped:
            add(*tasks[key][1:])
        state = "done" if tasks[key][0] >= 2 else "running"
        return 200, {"state": state, "error": is_dropped and "failing" in traits}, {}
    if kind == "all":
        for field in body if method == "POST" else []:
            save(field, body[field])
        return 200, {**dict(db.execute("select key, value from data")), "/docs/1": "card-of-ada"}, {}
    if kind == "notes":
        return 200, {"notes": ["card-of-ada"] if key == 0 else {"first": "card-of-ada"}}, {}
    if kind == "items":
        return item(name, key, body)
    if kind == "locks":
        # Somebody else holds them all.
        if method == "DELETE":
            harm(method, name)
        return 409, {}, {}
    if kind == "bank":
        return 200, {"value": bank(body)}, {}
    if kind == "sums":
        total = (load(name) or 0) + body.get("amount", 0)
        if total >= 2**31 and "raises" in traits:
            return 500, {}, {}
        if "stops" in traits:
            total = min(total, 9_999_999_999)
        if "capped" in traits:
            total = min(total, 12_000_000_000)
        if "rounds" in traits and total >= 2**33:
            total -= total % 10
        save(name, (total + 2**31) % 2**32 - 2**31 if "wraps" in traits else total)
        return 200, {"value": load(name)}, {}
    if kind == "tickets":
        save(name, (load(name) or 0) + 1)
        return 200, {"value": load(name)}, {}
    if "users" in traits and key < 100:
        harm(method, name)
        return [(404, {}, {}), (200, {"name": "Ada"}, {}), (200, {"value": None, "items": [], "item": None}, {})][key % 3]
    if "users" in traits and body.get("member", 100) < 100:
        harm(method, body["member"])
    if "accounts" in traits and key >= 10:
        return 404, {}, {}
    if "accounts" in traits:
        if method != "GET":
            harm(method, name)
        return 200, {"owner": "Ada", "value": 50 - key % 2 * 50}, {}
    if kind == "queues":
        return queue(method, name, key, body)
    if key > 99 and "fragile" in traits:
        os._exit(1)
    if key > 99 and "small" in traits:
        return 400, {"error": "no such key"}, {}
    if method == "GET" and "users" in traits:
        save(f"read {key}", True)
    elif method != "GET" and (is_users(key) or "users" in traits and not load(f"read {key}")):
        harm(method, name)
    if is_users(key):
        return 200, {"name": "Ada"} if "shapes" in traits else {"value": "card-of-ada", "items": ["card-of-ada"]}, {}
    if kind == "lists" and method == "GET":
        return page(name, int(query.get("start", ["0"])[0]))
    if kind == "lists" and "tasks" in traits:
        tasks[len(tasks)] = [0, name, body["item"]]
        return 202, {}, {"Location": f"http://public.invalid/tasks/{len(tasks) - 1}"}
    if kind == "lists" and "prepared" in traits and key >= 40:
        return 201, {}, {}
    if kind == "lists":
        add(name, body.get("item") or body["member"])
        return 201, {}, {}
    old, exists = load(name), "prepared" in traits and key < 40
    if method == "GET" and key % 4 == 3 and "flaky" in traits:
        return 500, {}, {}
    if method == "GET" and key % 4 == 3 and "misdirected" in traits:
        return 421, {}, {}
    if method == "GET" and key % 4 == 3 and "zeros" in traits and not old:
        return 200, {"value": 0}, {}
    if method == "GET" and key % 4 == 3 and "bleeding" in traits:
        old = cache.get("first")
    if method == "PUT":
        cache.setdefault("first", body["value"])
    if method == "GET":
        old = cache.setdefault(name, old) if "cached" in traits else old
        return (200, {"value": old}, {"ETag": str(old)}) if old or exists else (404, {}, {})
    is_taken = old and headers["If-None-Match"] and "blind" not in traits
    if is_taken or headers.get("If-Match", str(old)) != str(old):
        return 500 if "raises" in traits else 412, {}, {}
    if exists or "prepared" not in traits:
        save(name, body["value"] >> 7 << 7 if "rounds" in traits else body["value"])
    return 200, {}, {}


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        url = urlsplit(self.path)
        text = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if "lines" in traits and text and not text.endswith(b"\n"):
            return self.send_error(400)
        body = json.loads(text or "{}")
        with lock, db:
            db.execute("begin immediate")
            status, body, headers = respond(self.command, url.path, parse_qs(url.query), self.headers, body)
        self.send_response_only(status)
        for header in headers.items():
            self.send_header(*header)
        self.end_headers()
        self.wfile.write(json.dumps(body).encode())

    do_POST = do_PUT = do_DELETE = do_GET


host, port = address.split(":")
ThreadingHTTPServer.request_queue_size = 128
ThreadingHTTPServer((host, int(port)), Handler).serve_forever()
