"""A client program to start with. Replace `invoke` with calls to your own client library.

Each line of standard input is an operation, such as {"f": "reserve", "key": 1, "value": 5}.
Turn off the library's retries: they could apply an operation twice.
"""

import json
import sys
from http.client import HTTPConnection
from typing import Any


def invoke(node: str, op: dict[str, Any]) -> Any:
    """Runs one operation against the node at HOST:PORT, and returns its result."""
    connection = HTTPConnection(node)
    if op["f"] == "holder":
        connection.request("GET", f"/seats/{op['key']}")
        return json.load(connection.getresponse())["holder"]
    method = {"reserve": "PUT", "cancel": "DELETE"}[op["f"]]
    connection.request(method, f"/seats/{op['key']}/{op['value']}")
    status = connection.getresponse().status
    if status not in (200, 409):
        raise OSError(f"status {status}")
    return status == 200


hello = json.loads(sys.stdin.readline())
print(json.dumps({"hello": 1}), flush=True)
for line in sys.stdin:
    try:
        response = {"type": "ok", "value": invoke(hello["node"], json.loads(line))}
    except ConnectionRefusedError as error:  # Nothing was sent, so it cannot take effect.
        response = {"type": "fail", "error": str(error)}
    except OSError as error:  # It may have taken effect.
        response = {"type": "info", "error": str(error)}
    print(json.dumps(response), flush=True)
