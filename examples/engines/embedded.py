"""The protocol of `system.embedded`, for any engine: call `settings`, open the store, then `serve`."""

import json
import os
import sys
import threading
import traceback
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

Json = dict[str, Any]

DATA = os.environ["TRIBUNAL_DATA"]


class Aborted(Exception):
    """The operation had no effect and never will. Any other exception leaves its outcome unknown."""


def settings() -> Json:
    """Reads the first line, and returns the test's `system.settings`."""
    return dict(json.loads(sys.stdin.readline())["settings"])


def serve(invoke: Callable[[Json], Json], threads: int = 8) -> None:
    """Reports that the store is open, and runs `invoke` for each request. It returns the response's fields."""
    output = threading.Lock()

    def respond(op: Json) -> None:
        try:
            line = json.dumps({"request": op["request"], "type": "ok", **invoke(op)})
        except Aborted as error:
            line = json.dumps({"request": op["request"], "type": "fail", "error": str(error)})
        except BaseException as error:  # noqa: BLE001 - a panic in a Rust library is no `Exception`
            traceback.print_exc()
            line = json.dumps({"request": op["request"], "type": "info", "error": repr(error)})
        with output:
            print(line, flush=True)

    print(json.dumps({"hello": 1}), flush=True)
    with ThreadPoolExecutor(threads) as pool:
        for line in sys.stdin:
            pool.submit(respond, json.loads(line))
