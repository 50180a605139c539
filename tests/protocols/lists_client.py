"""A client program for the registers and the bank of lists.py."""

import json
import sys
from http.client import HTTPConnection


def request(method, path, body):
    connection = HTTPConnection(node)
    connection.request(method, path, json.dumps(body))
    return json.load(connection.getresponse()).get("value")


def invoke(op):
    if op["f"] == "read":
        return {"type": "ok", "value": request("GET", f"/docs/{op['key']}", {})}
    if op["f"] == "write":
        request("PUT", f"/docs/{op['key']}", {"value": op["value"]})
        return {"type": "ok"}
    result = request("POST", "/bank/0", op)
    if op["f"] == "transfer":
        return {"type": "ok" if result else "fail"}
    return {"type": "ok", "swapped" if op["f"] == "cas" else "value": result}


node = json.loads(sys.stdin.readline())["node"]
print(json.dumps({"hello": 1}), flush=True)
for line in sys.stdin:
    print(json.dumps(invoke(json.loads(line))), flush=True)
