"""SQLite under the workload `append`. To test another engine, replace `connect`, `append`, `read` and `checkpoint`."""

import json
import sqlite3
import threading
import time

from embedded import DATA, Aborted, Json, maintain, serve, settings

SETTINGS = settings()
local = threading.local()


def connect() -> sqlite3.Connection:
    db = sqlite3.connect(f"{DATA}/test.db", isolation_level=None, timeout=0.5)
    db.execute(f"PRAGMA journal_mode = {SETTINGS['journal']}")
    db.execute(f"PRAGMA synchronous = {SETTINGS['synchronous']}")
    db.execute(f"PRAGMA wal_autocheckpoint = {SETTINGS['checkpoint']}")
    return db


def connection() -> sqlite3.Connection:
    """The connection of this thread."""
    db: sqlite3.Connection = getattr(local, "db", None) or connect()
    local.db = db
    return db


def checkpoint() -> None:
    connection().execute("PRAGMA wal_checkpoint(FULL)").fetchall()


def read(db: sqlite3.Connection, key: int) -> list[int]:
    rows = db.execute("SELECT items FROM lists WHERE key = ?", [key]).fetchall()
    return [item for (items,) in rows for item in json.loads(items)]


def append(db: sqlite3.Connection, key: int, item: int) -> None:
    """Varies its statements, since each takes another path through the engine."""
    old = read(db, key)
    row = {"key": key, "items": json.dumps([*old, item])}
    if old and item % 3 == 0:
        db.execute("UPDATE lists SET items = :items WHERE key = :key", row)
    elif item % 3 == 1:
        db.execute("INSERT OR REPLACE INTO lists VALUES (:key, :items)", row)
    else:
        db.execute("DELETE FROM lists WHERE key = :key", row)
        db.execute("INSERT INTO lists VALUES (:key, :items)", row)


def transact(op: Json) -> Json:
    db, steps = connection(), op["value"]
    try:
        try:
            db.execute("BEGIN IMMEDIATE" if any(f == "append" for f, _, _ in steps) else "BEGIN")
            for step in steps:
                if step[0] == "append":
                    append(db, step[1], step[2])
                elif step[0] == "r":
                    step[2] = read(db, step[1])
                else:
                    raise Aborted("this program has only lists: use the workload append")
        except sqlite3.Error as error:
            raise Aborted(error) from error
        # A commit that fails may still have taken effect, so its error is no `Aborted`.
        db.execute("COMMIT")
    finally:
        db.rollback()
    return {"value": steps}


# Opening the store runs its recovery, so it comes before `serve`.
while True:
    try:
        connection().execute("CREATE TABLE IF NOT EXISTS lists (key INT PRIMARY KEY, items TEXT)")
        break
    except sqlite3.OperationalError as error:
        # With several nodes on one directory, another may hold the lock.
        if "lock" not in str(error):
            raise
        time.sleep(0.05)
# Many bugs need a checkpoint, a compaction or a backup to overlap with a write.
maintain(checkpoint, seconds=0.25)
serve(transact)
