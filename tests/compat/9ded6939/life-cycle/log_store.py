#!/usr/bin/env python3
"""An embedded store with a log, which a file named `compact` tells it to rewrite. With `forgets`, that loses the data."""

import json
import os
import sys
from pathlib import Path

data = Path(os.environ["TRIBUNAL_DATA"])
log, order = data / "log", data / "compact"
values = dict(map(json.loads, log.read_text().splitlines())) if log.exists() else {}
for line in sys.stdin:
    request = json.loads(line)
    if order.exists():
        order.unlink()
        values = {} if sys.argv[1] == "forgets" else values
        log.write_text("".join(json.dumps(entry) + "\n" for entry in values.items()))
    if request.get("f") == "write":
        values[request["key"]] = request["value"]
        with log.open("a") as file:
            print(json.dumps([request["key"], request["value"]]), file=file)
    done = {"request": request.get("request"), "type": "ok", "value": values.get(request.get("key"))}
    print(json.dumps({"hello": 1} if "hello" in request else done), flush=True)
