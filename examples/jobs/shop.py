"""A shop that charges each order in the background: Flask, PostgreSQL, Redis and Celery.

    client -> api -> PostgreSQL: the order, and its row in the outbox
                  -> Redis -> worker -> payments
    relay: publishes again whatever stays in the outbox

Every accepted order must be charged exactly once. BUG selects a mistake; see README.md.
"""

import json
import logging
import os
import sqlite3
import sys
import time
import urllib.request
import uuid
from contextlib import closing
from typing import Any

import psycopg
import redis
from celery import Celery
from flask import Flask, request

BUG = os.environ["BUG"]
if BUG not in ("none", "early-ack", "dual-write", "blind-retry"):
    sys.exit(f"there is no bug `{BUG}`")
BROKER = f"redis://{os.environ['BROKER']}"
SCHEMA = """
    CREATE TABLE IF NOT EXISTS orders (id int PRIMARY KEY GENERATED ALWAYS AS IDENTITY, customer int, item int);
    CREATE TABLE IF NOT EXISTS outbox (id int PRIMARY KEY, sent timestamptz DEFAULT now())
"""

celery = Celery("shop", broker=BROKER)
celery.conf.update(
    task_ignore_result=True,
    task_publish_retry=False,
    worker_enable_remote_control=False,
    broker_connection_retry_on_startup=True,
    broker_transport_options={"socket_timeout": 1, "socket_connect_timeout": 1},
)
log = logging.getLogger("shop")
api = Flask("api")
payments = Flask("payments")


def database() -> psycopg.Connection[tuple[Any, ...]]:
    """A transaction, which is committed at the end of its `with` block."""
    return psycopg.connect(f"postgresql://shop@{os.environ['DB']}/postgres?connect_timeout=2")


def call_payments(path: str, body: object = None, key: str = "") -> Any:
    headers = {"Content-Type": "application/json", "Idempotency-Key": key}
    data = None if body is None else json.dumps(body).encode()
    call = urllib.request.Request(f"http://{os.environ['PAYMENTS']}{path}", data, headers)
    with urllib.request.urlopen(call, timeout=2) as response:
        return json.load(response)


@api.post("/customers/<int:customer>/orders")
def place_order(customer: int) -> tuple[dict[str, int], int]:
    with database() as db:
        sql = "INSERT INTO orders (customer, item) VALUES (%s, %s) RETURNING id"
        [(order,)] = db.execute(sql, [customer, request.get_json()["item"]])
        if BUG != "dual-write":
            db.execute("INSERT INTO outbox (id) VALUES (%s)", [order])
    try:
        charge.delay(order)
    except Exception:
        log.exception("order %s is left to the relay", order)
    return {"id": order}, 202


@api.get("/customers/<int:customer>/charges")
def charged_items(customer: int) -> dict[str, Any]:
    return {"items": call_payments(f"/charges/{customer}")["items"]}


@api.get("/backlog")
def backlog() -> dict[str, int]:
    with database() as db, redis.Redis.from_url(BROKER, socket_timeout=1) as broker:
        [(rows,)] = db.execute("SELECT count(*) FROM outbox")
        return {"pending": rows + broker.llen("celery")}


@celery.task(name="charge")
def charge(order: int) -> None:
    with database() as db:
        is_due = db.execute("DELETE FROM outbox WHERE id = %s", [order]).rowcount > 0
        if not is_due and BUG != "dual-write":
            return
        if BUG == "early-ack":
            db.commit()
        [(customer, item)] = db.execute("SELECT customer, item FROM orders WHERE id = %s", [order])
        for retries_left in (2, 1, 0):
            key = f"order-{order}"
            if BUG == "blind-retry" and retries_left < 2:
                key = str(uuid.uuid4())
            try:
                call_payments("/charges", {"customer": customer, "item": item}, key)
                return
            except OSError:
                if not retries_left:
                    raise


def relay() -> None:
    """Publishes the orders again that are not done a second after they were sent."""
    stuck = "SELECT id FROM outbox WHERE sent < now() - interval '1s' FOR UPDATE SKIP LOCKED"
    while True:
        time.sleep(0.3)
        try:
            with database() as db, redis.Redis.from_url(BROKER, socket_timeout=1) as broker:
                # Orders that still wait in the queue are not stuck.
                if broker.llen("celery") == 0:
                    for (order,) in db.execute(f"UPDATE outbox SET sent = now() WHERE id IN ({stuck}) RETURNING id"):
                        charge.delay(order)
        except Exception:
            log.exception("the relay will try again")


def migrate() -> None:
    """Creates the tables, once the database accepts connections."""
    while True:
        try:
            with database() as db:
                db.execute(SCHEMA)
            return
        except psycopg.OperationalError as error:
            log.warning("waiting for the database: %s", error)
            time.sleep(0.3)


def ledger() -> sqlite3.Connection:
    db = sqlite3.connect(os.environ["LEDGER"])
    db.execute("CREATE TABLE IF NOT EXISTS charges (key TEXT PRIMARY KEY, customer, item)")
    return db


@payments.post("/charges")
def create_charge() -> dict[str, Any]:
    """Stands in for a payment provider: one charge for each idempotency key."""
    body = request.get_json()
    with closing(ledger()) as db, db:
        row = [request.headers["Idempotency-Key"], body["customer"], body["item"]]
        db.execute("INSERT OR IGNORE INTO charges VALUES (?, ?, ?)", row)
    return {}


@payments.get("/charges/<int:customer>")
def list_charges(customer: int) -> dict[str, Any]:
    with closing(ledger()) as db:
        return {"items": [item for (item,) in db.execute("SELECT item FROM charges WHERE customer = ?", [customer])]}


if __name__ == "__main__":
    logging.getLogger("werkzeug").setLevel(logging.ERROR)
    match sys.argv[1:]:
        case ["migrate"]:
            migrate()
        case ["relay"]:
            relay()
        case ["worker", *_]:
            celery.worker_main(sys.argv[1:])
        case [service, address]:
            host, port = address.rsplit(":", 1)
            {"api": api, "payments": payments}[service].run(host, int(port))
