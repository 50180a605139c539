"""Ladybug under the workload `register`, with a graph node for each key."""

from typing import Any

import ladybug  # type: ignore[import-not-found,import-untyped,unused-ignore]
from embedded import DATA, settings
from registers import serve_registers

SETTINGS = settings()
database = ladybug.Database(
    f"{DATA}/test.db",
    buffer_pool_size=128 << 20,
    max_num_threads=2,
    checkpoint_threshold=SETTINGS["checkpoint"],
    throw_on_wal_replay_failure=SETTINGS["strict-replay"],
)
connection = ladybug.Connection(database)


def execute(statement: str) -> list[Any]:
    result: Any = connection.execute(statement)
    with result:
        return list(result.get_all())


def get(key: str) -> str | None:
    return next((value for (value,) in execute(f"MATCH (r:R {{id: '{key}'}}) RETURN r.v")), None)


execute("CREATE NODE TABLE IF NOT EXISTS R (id STRING PRIMARY KEY, v STRING)")
serve_registers(
    get,
    lambda key, value: execute(f"MERGE (r:R {{id: '{key}'}}) SET r.v = '{value}'"),
    lambda key: execute(f"MATCH (r:R {{id: '{key}'}}) DELETE r"),
)
