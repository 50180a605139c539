"""Counters in a Delta table, on the S3 server whose address is the argument."""

import sys
import time
from typing import Any

import deltalake  # type: ignore[import-not-found,import-untyped,unused-ignore]
import local_s3
import pyarrow  # type: ignore[import-not-found,import-untyped,unused-ignore]
from embedded import Aborted, Json, serve, settings

SCHEMA = pyarrow.schema({"key": pyarrow.int64(), "n": pyarrow.int64()})


def open_table() -> Any:
    """Retries, since the server may be down, or another node may be creating the table."""
    while True:
        try:
            return deltalake.DeltaTable.create("s3://bucket/counters", SCHEMA, mode="ignore")
        except (OSError, deltalake.exceptions.DeltaError) as error:
            print(error, file=sys.stderr)
            time.sleep(0.2)


def invoke(op: Json) -> Json:
    table.update_incremental()
    if op["f"] == "total":
        query = deltalake.QueryBuilder().register("counters", table)
        rows = query.execute(f"SELECT n FROM counters WHERE key = {int(op['key'])}").read_all()
        return {"value": sum(rows["n"].to_pylist())}
    merge = table.merge(pyarrow.table({"key": [op["key"]], "n": [1]}), "new.key = old.key", "new", "old")
    try:
        merge.when_matched_update({"n": "old.n + 1"}).when_not_matched_insert_all().execute()
    except deltalake.exceptions.CommitFailedError as error:
        # Only the text tells a conflict from a commit whose outcome is unknown.
        if "must be rerun" in str(error):
            raise Aborted(error) from error
        raise
    return {}


settings()
local_s3.use(sys.argv[1])
table = open_table()
serve(invoke, threads=1)
