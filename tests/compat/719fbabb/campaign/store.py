#!/usr/bin/env python3
"""An embedded store that replaces its file for each write, and never syncs the new one."""

import json
import os
import sys
from pathlib import Path

state = Path(os.environ["TRIBUNAL_DATA"], "state")
values = json.loads(state.read_text() or "{}") if state.exists() else {}
for line in sys.stdin:
    request = json.loads(line)
    if "hello" in request:
        print(json.dumps({"hello": 1}), flush=True)
        continue
    key = str(request["key"])
    if request["f"] == "write":
        values[key] = request["value"]
        state.with_suffix(".new").write_text(json.dumps(values))
        state.with_suffix(".new").replace(state)
    print(json.dumps({"request": request["request"], "type": "ok", "value": values.get(key)}), flush=True)
