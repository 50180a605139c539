"""persist-queue under the workload `queue`, with one directory for each key."""

from functools import cache
from typing import Any

import persistqueue  # type: ignore[import-not-found,import-untyped,unused-ignore]
from embedded import DATA, Json, serve, settings

SETTINGS = settings()


@cache
def queue(key: int) -> Any:
    if SETTINGS["storage"] == "sqlite":
        return persistqueue.SQLiteQueue(f"{DATA}/{key}", auto_commit=True)
    return persistqueue.Queue(f"{DATA}/{key}", tempdir=DATA, autosave=True)


def invoke(op: Json) -> Json:
    if op["f"] == "enqueue":
        queue(op["key"]).put(op["value"])
        return {}
    try:
        return {"value": queue(op["key"]).get(block=False)}
    except persistqueue.Empty:
        return {"value": None}


serve(invoke, threads=1)
