"""Registers on PySyncObj behind HTTP: python3 pysyncobj_node.py DATA COMPACT_AFTER HTTP RAFT PEER..."""

import json
import sys
import time
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from queue import SimpleQueue
from typing import Any

import pysyncobj  # type: ignore[import-not-found,import-untyped,unused-ignore]

Message = dict[str, Any]
data, compact_after, address, raft, *peers = sys.argv[1:]
LEADER = 2
state_requests: SimpleQueue[SimpleQueue[Message]] = SimpleQueue()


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
        if self.path == "/state":
            reply: SimpleQueue[Message] = SimpleQueue()
            state_requests.put(reply)
            self.respond(200, reply.get())
            return
        if self.path == "/compact":
            node.forceLogCompaction()
        status = node.getStatus()
        self.respond(200, {"ready": node.isReady(), "leader": status["state"] == LEADER, "term": status["raft_term"]})

    def do_POST(self) -> None:
        op = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if op["f"] == "peek":
            self.respond(200, {"old": registers.values.get(op["key"])})
            return
        try:
            self.respond(200, registers.execute(op, sync=True, timeout=5))
        except pysyncobj.SyncObjException as error:  # The outcome is left unknown.
            self.respond(504, {"error": error.errorCode})


def report_state() -> None:
    """Runs on the thread that applies entries, so the position and the registers are of the same moment."""
    while not state_requests.empty():
        state_requests.get().put({"applied": node.raftLastApplied, "registers": dict(registers.values)})


def log_election(_old: int, new: int) -> None:
    if new == LEADER:
        print(f"{time.time():.3f} became leader in term {node.raftCurrentTerm}", flush=True)


registers = Registers()
config = pysyncobj.SyncObjConf(
    journalFile=f"{data}/journal",
    fullDumpFile=f"{data}/dump",
    logCompactionMinEntries=int(compact_after),
    onStateChanged=log_election,
)
node = pysyncobj.SyncObj(raft, peers, config, consumers=[registers])
node.addOnTickCallback(report_state)
host, port = address.split(":")
ThreadingHTTPServer.request_queue_size = 128
ThreadingHTTPServer((host, int(port)), Handler).serve_forever()
