"""A client program for store.py that takes a second to start, as one with large libraries does."""

import json
import sys
import time
from http.client import HTTPConnection, HTTPException

node = json.loads(sys.stdin.readline())["node"]
time.sleep(1)
print(json.dumps({"hello": 1}), flush=True)
for line in sys.stdin:
    op, connection = json.loads(line), HTTPConnection(node)
    try:
        if op["f"] == "read":
            connection.request("GET", f"/{op['key']}")
        else:
            connection.request("PUT", f"/{op['key']}", json.dumps({"value": op["value"]}))
        response = {"type": "ok", "value": json.load(connection.getresponse())["value"]}
    except (OSError, HTTPException) as error:
        response = {"type": "info", "error": str(error)}
    print(json.dumps(response), flush=True)
