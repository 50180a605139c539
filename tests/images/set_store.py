"""An embedded store of sets. After a failed write, it acknowledges further elements and drops them."""

import json
import os
import sys

sys.stdin.readline()
path = os.environ["TRIBUNAL_DATA"] + "/log"
log = os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o666)
has_failed = False

print('{"hello":1}', flush=True)
for line in sys.stdin:
    op = json.loads(line)
    reply = {"request": op["request"], "type": "ok"}
    if op["f"] == "read":
        with open(path) as records:
            reply["value"] = [value for key, value in map(json.loads, records) if key == op["key"]]
    elif not has_failed:
        try:
            os.write(log, json.dumps([op["key"], op["value"]]).encode() + b"\n")
        except OSError as error:
            has_failed = True
            reply.update(type="info", error=f"the commit failed: {error}")
    print(json.dumps(reply), flush=True)
