"""Registers on PySyncObj behind HTTP: python3 pysyncobj_node.py DATA HTTP RAFT PEER..."""

import json
import sys
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import pysyncobj  # type: ignore[import-not-found,import-untyped,unused-ignore]

Message = dict[str, Any]
data, address, raft, *peers = sys.argv[1:]


class Registers(pysyncobj.SyncObjConsumer):  # type: ignore[misc]
    def __init__(self) -> None:
        super().__init__()
        self.values: dict[int, Any] = {}

    @pysyncobj.replicated  # type: ignore[misc,untyped-decorator,unused-ignore]
    def execute(self, op: Message) -> Message:
        old = self.values.get(op["key"])
        written = op["f"] == "write" or (op["f"] == "cas" and op.get("expected") == old)
        if written:
            self.values[op["key"]] = op["new"]
        return {"old": old, "written": written}


class Handler(BaseHTTPRequestHandler):
    def respond(self, status: int, body: Message) -> None:
        with suppress(ConnectionError):
            self.send_response_only(status)
            self.end_headers()
            self.wfile.write(json.dumps(body).encode())

    def do_GET(self) -> None:
        status = node.getStatus()
        self.respond(200, {"ready": node.isReady(), "leader": status["state"] == 2, "term": status["raft_term"]})

    def do_POST(self) -> None:
        op = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if op["f"] == "peek":
            self.respond(200, {"old": registers.values.get(op["key"])})
            return
        try:
            self.respond(200, registers.execute(op, sync=True, timeout=5))
        except pysyncobj.SyncObjException as error:  # The outcome is left unknown.
            self.respond(504, {"error": error.errorCode})


registers = Registers()
config = pysyncobj.SyncObjConf(journalFile=f"{data}/journal", fullDumpFile=f"{data}/dump")
node = pysyncobj.SyncObj(raft, peers, config, consumers=[registers])
host, port = address.split(":")
ThreadingHTTPServer.request_queue_size = 128
ThreadingHTTPServer((host, int(port)), Handler).serve_forever()
