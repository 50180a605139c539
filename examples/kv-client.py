"""A client program for kv.py: one line of JSON in and one out for each operation.

An exception ends the process, which leaves the outcome unknown; Tribunal starts another.
"""

import json
import sys
from http.client import HTTPConnection
from typing import Any
from urllib.parse import urlsplit

Message = dict[str, Any]


def request(node: str, key: int, body: Message | None) -> tuple[int, Message]:
    connection = HTTPConnection(node)
    if body is None:
        connection.request("GET", f"/kv/{key}")
    else:
        connection.request("POST", f"/kv/{key}", json.dumps(body))
    response = connection.getresponse()
    if response.status == 307:
        return request(urlsplit(response.headers["Location"]).netloc, key, body)
    if response.status not in (200, 409):
        raise RuntimeError(f"status {response.status}")
    return response.status, json.load(response)


def invoke(node: str, op: Message) -> Message:
    if op["f"] == "read":
        return {"type": "ok", "value": request(node, op["key"], None)[1]["value"]}
    if op["f"] == "write":
        request(node, op["key"], {"value": op["value"]})
        return {"type": "ok"}
    expected, new = op["value"]
    status, body = request(node, op["key"], {"expected": expected, "value": new})
    return {"type": "ok", "swapped": status == 200, "found": body["found"]}


def main() -> None:
    node = json.loads(sys.stdin.readline())["node"]
    print(json.dumps({"hello": 1}), flush=True)
    for line in sys.stdin:
        try:
            result = invoke(node, json.loads(line))
        except ConnectionRefusedError as error:
            # Only an operation that cannot have taken effect may fail.
            result = {"type": "fail", "error": str(error)}
        print(json.dumps(result), flush=True)


main()
