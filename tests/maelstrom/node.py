#!/usr/bin/env python3
"""A Maelstrom node for tests. Its arguments name its quirks; without any it is correct."""

import json
import sys
import threading
import time

QUIRKS = sys.argv[1:]


class Node:
    def __init__(self):
        self.output = threading.Lock()
        self.name = None
        self.neighbours = None
        self.messages = set()
        self.logs = {}
        self.committed = {}
        self.registers = {}
        self.echoes = 0

    def send(self, dest, body):
        with self.output:
            print(
                json.dumps({"src": self.name, "dest": dest, "body": body}), flush=True
            )

    def on_init(self, body):
        self.name = body["node_id"]
        print("started", file=sys.stderr, flush=True)
        return {}

    def on_echo(self, body):
        self.echoes += 1
        if "refuses" in QUIRKS and self.echoes % 5 == 0:
            return {"type": "error", "code": 11}
        if "wrong-type" in QUIRKS and self.echoes % 5 == 0:
            return {"type": "echo", "echo": body["echo"]}
        return {"echo": body["echo"].strip()}

    def on_topology(self, body):
        self.neighbours = body["topology"][self.name]
        return {}

    def on_broadcast(self, body):
        if body["message"] not in self.messages:
            self.messages.add(body["message"])
            if "busy" in QUIRKS and self.name == "n1" and len(self.messages) == 3:
                time.sleep(2)
            padding = "x" * 30_000 if "busy" in QUIRKS else ""
            for other in self.neighbours:
                self.send(
                    other,
                    {"type": "gossip", "message": body["message"], "pad": padding},
                )
        return {}

    def on_gossip(self, body):
        if "one-hop" in QUIRKS:
            self.messages.add(body["message"])
        self.on_broadcast(body)

    def on_read(self, _):
        return {"messages": list(self.messages)}

    def on_send(self, body):
        log = self.logs.setdefault(body["key"], [])
        log.append([len(log), body["msg"]])
        return {"offset": len(log) - 1}

    def on_poll(self, body):
        offsets = body["offsets"]
        if "one-offset" in QUIRKS:
            offsets = dict.fromkeys(offsets, min(offsets.values()))
        return {
            "msgs": {
                key: self.logs.get(key, [])[at : at + 5] for key, at in offsets.items()
            }
        }

    def on_commit_offsets(self, body):
        self.committed.update(body["offsets"])
        if "commit-drops-first" in QUIRKS:
            for key in body["offsets"]:
                del self.logs[key][:1]
        return {}

    def on_list_committed_offsets(self, body):
        return {"offsets": {key: self.committed.get(key, 0) for key in body["keys"]}}

    def on_txn(self, body):
        for step in body["txn"]:
            if step[0] == "w":
                self.registers[step[1]] = step[2]
            step[2] = self.registers.get(step[1])
        return {"txn": body["txn"]}

    def handle(self, message):
        src, body = message["src"], message["body"]
        if body["type"] == "relay":
            src, body = body["client"], body["request"]
        elif "relays" in QUIRKS and body["type"] != "init" and self.name != "n0":
            self.send("n0", {"type": "relay", "client": src, "request": body})
            return
        fields = getattr(self, "on_" + body["type"])(body)
        if fields is None:
            return
        response = {
            "type": body["type"] + "_ok",
            "in_reply_to": body["msg_id"],
            **fields,
        }
        if "slow" in QUIRKS:
            threading.Timer(1.2, self.send, [src, response]).start()
        else:
            self.send(src, response)


node = Node()
for line in sys.stdin:
    node.handle(json.loads(line))
