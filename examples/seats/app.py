"""A seat-booking service on PostgreSQL: app.py serve HOST:PORT, or app.py migrate DB_HOST:PORT.

DB is the database's address. BUG switches on one of the three BUGS.
"""

import json
import os
import queue
import sys
import threading
import time
import uuid
from collections.abc import Callable
from concurrent.futures import Future
from concurrent.futures import TimeoutError as Timeout
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any, TypeVar

import psycopg

T = TypeVar("T")
Connection = psycopg.Connection[Any]

BUGS = ("check-then-act", "stale-cache", "double-charge")
BUG = os.environ.get("BUG", "none")
DEADLINE = 0.5
SCHEMA = """
create table seats (seat bigint primary key, holder bigint);
create table payments (id text primary key, seat bigint not null, amount bigint not null);
create index on payments (seat);
"""

idle: queue.SimpleQueue[Connection] = queue.SimpleQueue()
cache: dict[int, object] = {}


class Unavailable(Exception):
    """The transaction was not committed, and never will be."""


class InDoubt(Exception):
    """The commit was sent, and there was no response."""


def connect(address: str) -> Connection:
    host, port = address.rsplit(":", 1)
    # The row locks of a server that is cut off must not block the others for long.
    options = "-c idle_in_transaction_session_timeout=500"
    return psycopg.connect(
        host=host, port=port, user="seats", dbname="postgres", connect_timeout=2, options=options
    )


def transaction(work: Callable[[Connection], T]) -> T:
    """Runs on another thread, since a query over a dead link has no timeout of its own."""
    result: Future[T] = Future()

    def attempt() -> None:
        db = None
        try:
            try:
                db = idle.get_nowait()
            except queue.Empty:
                db = connect(os.environ["DB"])
            value = work(db)
            # From here on the caller can no longer cancel.
            if result.set_running_or_notify_cancel():
                db.commit()
                result.set_result(value)
                idle.put(db)
                return
        except psycopg.Error as error:
            if not result.cancel():
                result.set_exception(error)
        if db is not None:
            db.close()
        done.set()

    done = threading.Event()
    result.add_done_callback(lambda _: done.set())
    threading.Thread(target=attempt, daemon=True).start()
    done.wait(DEADLINE)
    if result.cancel():
        raise Unavailable
    try:
        return result.result(DEADLINE)
    except (Timeout, psycopg.Error) as error:
        raise InDoubt from error


def reserve(db: Connection, seat: int, customer: int) -> bool:
    upsert = "insert into seats values (%s, %s) on conflict (seat) do update set holder = excluded.holder"
    if BUG != "check-then-act":
        return db.execute(upsert + " where seats.holder is null", (seat, customer)).rowcount == 1
    if db.execute("select from seats where seat = %s and holder is not null", (seat,)).rowcount:
        return False
    time.sleep(0.02)  # Asks the pricing service.
    db.execute(upsert, (seat, customer))
    return True


def cancel(db: Connection, seat: int, customer: int) -> bool:
    release = "update seats set holder = null where seat = %s and holder = %s"
    return db.execute(release, (seat, customer)).rowcount == 1


def pay(db: Connection, seat: int, amount: int, key: str) -> None:
    payment = str(uuid.uuid4()) if BUG == "double-charge" else key
    db.execute("insert into payments values (%s, %s, %s) on conflict do nothing", (payment, seat, amount))


def look_up(seat: int) -> object:
    query = """select json_build_object(
        'holder', (select holder from seats where seat = %(seat)s),
        'paid', (select coalesce(sum(amount), 0) from payments where seat = %(seat)s))"""
    try:
        found = cache[seat] = transaction(lambda db: db.execute(query, {"seat": seat}).fetchall()[0][0])
        return found
    except Unavailable:
        if BUG == "stale-cache" and seat in cache:
            return cache[seat]
        raise


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def route(self) -> tuple[int, object]:
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        match self.command, self.path.split("/")[1:]:
            case "GET", ["seats", seat]:
                return 200, look_up(int(seat))
            case "PUT", ["seats", seat, "holder", customer]:
                return 200 if transaction(lambda db: reserve(db, int(seat), int(customer))) else 409, {}
            case "DELETE", ["seats", seat, "holder", customer]:
                return 200 if transaction(lambda db: cancel(db, int(seat), int(customer))) else 409, {}
            case "POST", ["seats", seat, "payments"]:
                amount, key = json.loads(body)["amount"], self.headers["Idempotency-Key"]
                transaction(lambda db: pay(db, int(seat), amount, key))
                return 200, {}
        return 404, {}

    def respond(self) -> None:
        try:
            status, body = self.route()
        except Unavailable:
            status, body = 503, {"error": "the database is unavailable"}
        except InDoubt:
            status, body = 504, {"error": "the commit was not confirmed"}
        text = json.dumps(body)
        head = f"HTTP/1.1 {status} {self.responses[status][0]}\r\nContent-Length: {len(text)}"
        self.wfile.write(f"{head}\r\nContent-Type: application/json\r\n\r\n{text}".encode())

    do_GET = do_PUT = do_DELETE = do_POST = respond


class Server(ThreadingHTTPServer):
    request_queue_size = 128


def migrate(address: str) -> None:
    # PostgreSQL listens before it accepts sessions.
    for _ in range(100):
        try:
            db = connect(address)
            break
        except psycopg.OperationalError:
            time.sleep(0.2)
    else:
        db = connect(address)
    db.autocommit = True
    db.execute(SCHEMA)


def main(command: str, address: str) -> None:
    if BUG not in ("none", *BUGS):
        sys.exit(f"there is no bug {BUG}; choose none, {', '.join(BUGS)}")
    if command == "migrate":
        return migrate(address)
    host, port = address.rsplit(":", 1)
    print(f"serving on {address}, bug: {BUG}", flush=True)
    Server((host, int(port)), Handler).serve_forever()


if __name__ == "__main__":
    main(*sys.argv[1:])
