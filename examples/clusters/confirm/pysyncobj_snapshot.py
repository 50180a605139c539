"""Shows a write that a deposed PySyncObj leader acknowledges and loses: python3 pysyncobj_snapshot.py [--control]

The leader takes a write while it is cut off, and then catches up from a snapshot. In the control, it catches up from
its successor's log.
"""

import argparse
import os
import socket
import time
from collections.abc import Callable
from typing import Any

import pysyncobj  # type: ignore[import-not-found,import-untyped,unused-ignore]
from pysyncobj.batteries import ReplDict  # type: ignore[import-not-found,import-untyped,unused-ignore]
from pysyncobj.transport import TCPTransport  # type: ignore[import-not-found,import-untyped,unused-ignore]

LEADER = 2
isolated: set[str] = set()


class Transport(TCPTransport):  # type: ignore[misc]
    def send(self, node: Any, message: Any) -> bool:
        return bool({node.id, self._selfNode.id} & isolated or super().send(node, message))


class Node:
    def __init__(self, address: str, peers: list[str]) -> None:
        self.address, self.values = address, ReplDict()
        config = pysyncobj.SyncObjConf(autoTick=False)
        self.raft = pysyncobj.SyncObj(address, peers, config, consumers=[self.values], transportClass=Transport)

    def leads(self) -> bool:
        return bool(self.raft.getStatus()["state"] == LEADER)

    def write(self, key: str, value: Any) -> list[int]:
        """Returns a list that will get the outcome."""
        outcome: list[int] = []
        self.values.set(key, value, callback=lambda _, error: outcome.append(error))
        return outcome


def free_address() -> str:
    with socket.create_server(("127.0.0.1", 0)) as free:
        return f"127.0.0.1:{free.getsockname()[1]}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--control", action="store_true")
    is_control = parser.parse_args().control
    addresses = [free_address() for _ in range(3)]
    nodes = [Node(own, [peer for peer in addresses if peer != own]) for own in addresses]

    def run_until(is_done: Callable[[], object]) -> None:
        deadline = time.monotonic() + 30
        while not is_done():
            assert time.monotonic() < deadline, "the cluster makes no progress"
            for node in nodes:
                node.raft.doTick(0.005)

    def commit(node: Node, key: str) -> None:
        outcome = node.write(key, True)
        run_until(lambda: outcome)

    def elect(among: list[Node]) -> Node:
        run_until(lambda: any(node.leads() for node in among))
        leader = next(node for node in among if node.leads())
        commit(leader, "barrier")
        return leader

    old = elect(nodes)
    isolated.add(old.address)
    outcome = old.write("key", "value")
    others = [node for node in nodes if node is not old]
    new = elect(others)
    for name in ["first", "second", "last"]:
        commit(new, name)
    run_until(lambda: all(node.values.get("last") for node in others))
    if not is_control:
        for node in others:
            # Attributes are part of the snapshot, which is then too large to arrive at once.
            node.raft.ballast = os.urandom(2**19)
            node.raft.forceLogCompaction()
        run_until(lambda: all(node.raft.getStatus()["log_len"] <= 2 for node in others))
    isolated.clear()
    run_until(lambda: old.values.get("last"))
    status = "acknowledged" if outcome == [pysyncobj.FAIL_REASON.SUCCESS] else "not acknowledged"
    print(f"the write was {status}, and {sum(bool(node.values.get('key')) for node in nodes)} nodes have it")


if __name__ == "__main__":
    main()
