"""The client of etcd-watch.yaml. With the argument `check`, it is the test's checker."""

import json
import sys
from base64 import b64encode
from contextlib import suppress
from http.client import HTTPConnection, HTTPException, HTTPResponse
from typing import Any

Message = dict[str, Any]


def post(node: str, path: str, body: Message, timeout: float = 4) -> HTTPResponse:
    connection = HTTPConnection(node, timeout=timeout)
    connection.request("POST", f"/v3/{path}", json.dumps(body))
    return connection.getresponse()


def first_events(node: str, start: int) -> list[int]:
    """The revisions in the first response to a watch of all keys. etcd may cancel it if `start` is compacted."""
    request = {"create_request": {"key": "AA==", "range_end": "AA==", "start_revision": start}}
    with suppress(TimeoutError), post(node, "watch", request, timeout=0.3) as stream:
        for result in (json.loads(line)["result"] for line in stream):
            if "events" in result or "canceled" in result:
                return [int(event["kv"]["mod_revision"]) for event in result.get("events", [])]
    return []


def invoke(node: str, op: Message) -> Message:
    path = {"put": "kv/put", "remove": "kv/deleterange"}.get(op["f"], "kv/range")
    body = json.load(post(node, path, {"key": b64encode(str(op["key"]).encode()).decode()}))
    revision = int(body["header"]["revision"])
    if op["f"] == "watch":
        start = max(2, revision - op["value"])
        return {"from": start, "seen": first_events(node, start)}
    if op["f"] == "compact":
        post(node, "kv/compaction", {"revision": revision, "physical": True}).read()
    return {"changed": revision} if op["f"] == "put" or "deleted" in body else {}


def serve() -> None:
    node = json.loads(input())["node"]
    print(json.dumps({"hello": 1}), flush=True)
    for line in sys.stdin:
        try:
            response = {"type": "ok", "value": invoke(node, json.loads(line))}
        except (OSError, KeyError, ValueError, HTTPException) as error:
            response = {"type": "info", "error": repr(error)}
        print(json.dumps(response), flush=True)


def check() -> None:
    """A watch that delivers a revision must have delivered every change since its start."""
    done = [event for event in map(json.loads, sys.stdin) if event.get("type") == "ok" and event.get("ret")]
    changes = {event["ret"]["changed"]: event for event in done if "changed" in event["ret"]}
    watches = [event for event in done if event["ret"].get("seen")]
    anomalies = [
        {
            "name": "missed-event",
            "message": f"a watch from {watch['ret']['from']} skipped the {changes[revision]['f']} at {revision}",
            "operations": [changes[revision]["index"], watch["index"]],
        }
        for watch in watches
        for revision in range(watch["ret"]["from"], watch["ret"]["seen"][-1])
        if revision in changes and revision not in watch["ret"]["seen"]
    ]
    print(json.dumps({"valid": not anomalies if watches else "unknown", "anomalies": anomalies}))


if sys.argv[1:2] == ["check"]:
    check()
else:
    serve()
