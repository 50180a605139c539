"""The workload `append` for an SQL engine."""

import contextlib
import json
from collections.abc import Callable
from typing import Any

from embedded import Aborted, Json

Execute = Callable[[str], list[Any]]

TABLE = "CREATE TABLE IF NOT EXISTS lists (id INTEGER PRIMARY KEY, items TEXT)"


def transact(execute: Execute, begin: str, errors: type[Exception], op: Json, rewrite: bool) -> Json:
    """With `rewrite`, half of the appends delete the row and insert it again."""
    steps = op["value"]
    if any(f == "w" for f, _, _ in steps):
        raise Aborted("this program has only lists: use the workload append")
    try:
        try:
            execute(begin)
            for step in steps:
                f, key, item = step
                rows = execute(f"SELECT items FROM lists WHERE id = {key}")
                old = [it for (items,) in rows for it in json.loads(items)]
                new = json.dumps([*old, item])
                if f == "r":
                    step[2] = old
                elif old and not (rewrite and item % 2):
                    execute(f"UPDATE lists SET items = '{new}' WHERE id = {key}")
                else:
                    if old:
                        execute(f"DELETE FROM lists WHERE id = {key}")
                    execute(f"INSERT INTO lists VALUES ({key}, '{new}')")
        except errors as error:
            raise Aborted(error) from error
        execute("COMMIT")
    except BaseException:
        with contextlib.suppress(errors):
            execute("ROLLBACK")
        raise
    return {"value": steps}
