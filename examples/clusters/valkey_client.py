"""A client program for Valkey Cluster. It asks its own node first, and remembers where MOVED sends each key."""

import json
import socket
import sys
from io import BufferedRWPair
from typing import Any

Message = dict[str, Any]
connections: dict[str, BufferedRWPair] = {}
owners: dict[int, str] = {}


class NotExecutedError(Exception):
    """The command certainly had no effect."""


def receive(stream: BufferedRWPair) -> Any:
    line = stream.readline().decode()
    if not line.endswith("\r\n"):
        raise OSError("connection closed")
    kind, rest = line[0], line[1:-2]
    if kind == "-":
        raise NotExecutedError(rest) if rest.startswith(("MOVED", "CLUSTERDOWN", "LOADING")) else OSError(rest)
    if kind == "*":
        return [receive(stream) for _ in range(int(rest))]
    if kind == "$":
        text = stream.read(int(rest) + 2)
        if len(text) < int(rest) + 2:
            raise OSError("connection closed")
        return text[:-2].decode()
    return rest


def call(node: str, command: str) -> Any:
    if node not in connections:
        host, port = node.split(":")
        try:
            connections[node] = socket.create_connection((host, int(port))).makefile("rwb")
        except OSError as error:
            raise NotExecutedError(error) from error
    connections[node].write(f"{command}\r\n".encode())
    connections[node].flush()
    return receive(connections[node])


def route(home: str, key: int, command: str) -> Any:
    node = owners.pop(key, home)
    for _ in range(4):
        try:
            result = call(node, command)
        except NotExecutedError as error:
            if not str(error).startswith("MOVED"):
                raise
            node = str(error).split()[2]
        else:
            owners[key] = node
            return result
    raise NotExecutedError("too many redirections")


def invoke(home: str, wait: int, op: Message) -> Message:
    if op["f"] == "ready":
        status = call(home, "CLUSTER INFO") + call(home, "INFO replication")
        if "cluster_state:ok" not in status or "master_link_status:down" in status:
            raise NotExecutedError("the cluster or the replication link is down")
        return {"type": "ok"}
    key = op["key"]
    response: Message = {"type": "ok"}
    if op["f"] == "read":
        response["value"] = [int(element) for element in route(home, key, f"SMEMBERS {key}")]
        if wait:  # WAITAOF waits only for this connection's last write, so write to the same slot.
            call(owners[key], f"INCR {{{key}}}barrier")
    else:
        route(home, key, f"SADD {key} {op['value']}")
    try:
        if wait and int(call(owners[key], f"WAITAOF 1 {wait} 800")[1]) < wait:
            raise OSError("not replicated")
    except NotExecutedError as error:  # The operation itself was executed.
        raise OSError(error) from error
    return response


def main() -> None:
    hello = json.loads(sys.stdin.readline())
    print(json.dumps({"hello": 1}), flush=True)
    for line in sys.stdin:
        try:
            response = invoke(hello["node"], int(hello["settings"]["wait"]), json.loads(line))
        except NotExecutedError as error:
            response = {"type": "fail", "error": str(error)}
        except OSError as error:
            connections.clear()
            response = {"type": "info", "error": str(error)}
        print(json.dumps(response), flush=True)


main()
