"""Turso under the workload `append`."""

from typing import Any

import turso  # type: ignore[import-not-found,import-untyped,unused-ignore]
from embedded import DATA, Json, serve, settings
from lists import TABLE, transact

SETTINGS = settings()
db = turso.connect(f"{DATA}/test.db", isolation_level=None)


def execute(statement: str) -> list[Any]:
    return list(db.execute(statement).fetchall())


def invoke(op: Json) -> Json:
    if op["request"] % SETTINGS["checkpoint"] == 0:
        execute("PRAGMA wal_checkpoint(TRUNCATE)")
    return transact(execute, "BEGIN", turso.Error, op, rewrite=True)


execute(f"PRAGMA journal_mode = {SETTINGS['journal']}")
execute("PRAGMA synchronous = FULL")
execute(TABLE)
serve(invoke, threads=1)
