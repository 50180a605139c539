"""LanceDB on a local directory under the workload `register`, with a row for each key."""

from datetime import timedelta

import lancedb  # type: ignore[import-not-found,import-untyped,unused-ignore]
import pyarrow  # type: ignore[import-not-found,import-untyped,unused-ignore]
from embedded import DATA, settings
from registers import serve_registers

SETTINGS = settings()
schema = pyarrow.schema([("id", pyarrow.string()), ("v", pyarrow.string())])
table = lancedb.connect(DATA).create_table("t", schema=schema, exist_ok=True)


def get(key: str) -> str:
    # Two rows for one key give no valid JSON, and so an error.
    return " ".join(row["v"] for row in table.search().where(f"id = '{key}'").to_list())


def put(key: str, value: str) -> None:
    merge = table.merge_insert("id").when_matched_update_all().when_not_matched_insert_all()
    merge.execute([{"id": key, "v": value}])


serve_registers(
    get,
    put,
    lambda key: table.delete(f"id = '{key}'"),
    [lambda: table.optimize(cleanup_older_than=timedelta(0))],
    SETTINGS["maintain"],
)
