"""DuckDB under the workload `append`, with a connection for each transaction."""

import duckdb  # type: ignore[import-not-found,import-untyped,unused-ignore]
from embedded import DATA, Json, serve, settings
from lists import TABLE, transact

SETTINGS = settings()
db = duckdb.connect(f"{DATA}/test.db", config={"checkpoint_threshold": SETTINGS["checkpoint"], "threads": 2})


def invoke(op: Json) -> Json:
    with db.cursor() as it:
        return transact(lambda sql: it.execute(sql).fetchall(), "BEGIN", duckdb.Error, op, SETTINGS["rewrite"])


db.execute(TABLE)
serve(invoke)
