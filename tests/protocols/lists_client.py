"""A client program for the registers, the lists and the bank of lists.py."""

import json
import sys
from http.client import HTTPConnection


def request(method, path, body, field="value"):
    connection = HTTPConnection(node)
    connection.request(method, path, json.dumps(body))
    return json.load(connection.getresponse()).get(field)


def invoke(op):
    if op["f"] == "add":
        request("POST", f"/lists/{op['key']}", {"member": op["value"]})
        return {"type": "ok"}
    if op["f"] == "read" and hello["workload"] == "set":
        return {"type": "ok", "value": request("GET", f"/lists/{op['key']}", {}, "items")}
    if op["f"] == "read":
        return {"type": "ok", "value": request("GET", f"/docs/{op['key']}", {})}
    if op["f"] == "write":
        request("PUT", f"/docs/{op['key']}", {"value": op["value"]})
        return {"type": "ok"}
    result = request("POST", "/bank/0", op)
    if op["f"] == "transfer":
        return {"type": "ok" if result else "fail"}
    return {"type": "ok", "swapped" if op["f"] == "cas" else "value": result}


hello = json.loads(sys.stdin.readline())
node = hello["node"]
print(json.dumps({"hello": 1}), flush=True)
for line in sys.stdin:
    print(json.dumps(invoke(json.loads(line))), flush=True)
