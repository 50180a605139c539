"""The workload `register` for a key-value engine."""

import json
from collections.abc import Callable, Sequence
from itertools import count, cycle

from embedded import Json, serve


def serve_registers(
    get: Callable[[str], str | None],
    put: Callable[[str, str], object],
    delete: Callable[[str], object],
    maintenance: Sequence[Callable[[], object]] = (),
    every: int = 0,
    threads: int = 1,
) -> None:
    """Runs the next step of `maintenance` after `every` operations; never if that is 0.

    A `cas` is atomic only with one thread.
    """
    numbers, steps = count(1), cycle(maintenance)

    def invoke(op: Json) -> Json:
        if every and next(numbers) % every == 0:
            next(steps)()
        f, key = op["f"], f"k{op['key']}"
        if f == "write":
            put(key, json.dumps(op["value"]))
            return {}
        if f == "delete":
            delete(key)
            return {}
        found = json.loads(get(key) or "null")
        if f == "read":
            return {"value": found}
        expected, new = op["value"]
        if found == expected:
            put(key, json.dumps(new))
        return {"swapped": found == expected, "found": found}

    serve(invoke, threads)
