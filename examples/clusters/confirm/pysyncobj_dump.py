"""Kills a PySyncObj node between writing a dump and trimming its journal: python3 pysyncobj_dump.py [--control]

The control lets the node trim its journal before the kill.
"""

import argparse
import os
import signal
import socket
import time
from multiprocessing import Process
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import pysyncobj  # type: ignore[import-not-found,import-untyped,unused-ignore]
from pysyncobj.batteries import ReplDict  # type: ignore[import-not-found,import-untyped,unused-ignore]


class Node:
    def __init__(self, data: Path, address: str) -> None:
        config = pysyncobj.SyncObjConf(journalFile=f"{data}/journal", fullDumpFile=f"{data}/dump", autoTick=False)
        self.values = ReplDict()
        self.raft = pysyncobj.SyncObj(address, [], config, consumers=[self.values])

    def write(self, key: str, value: Any) -> None:
        errors: list[int] = []
        self.values.set(key, value, callback=lambda _, error: errors.append(error))
        while not errors:
            self.raft.doTick(0.01)
        assert errors == [pysyncobj.FAIL_REASON.SUCCESS]


def write_and_crash(data: Path, address: str, is_control: bool) -> None:
    node = Node(data, address)
    node.write("first", None)
    node.raft.ballast = os.urandom(2**22)  # Attributes are part of the dump, which this makes slower than a write.
    node.raft.forceLogCompaction()
    node.raft.doTick(0.01)
    node.write("key", "acknowledged")
    while not (data / "dump").exists():
        time.sleep(0.1)
    for _ in range(100 if is_control else 0):
        node.raft.doTick(0.01)
    os.kill(os.getpid(), signal.SIGKILL)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--control", action="store_true")
    is_control = parser.parse_args().control
    with socket.create_server(("127.0.0.1", 0)) as free:
        address = f"127.0.0.1:{free.getsockname()[1]}"
    with TemporaryDirectory() as data:
        first = Process(target=write_and_crash, args=(Path(data), address, is_control))
        first.start()
        first.join()
        assert first.exitcode == -signal.SIGKILL
        node = Node(Path(data), address)
        node.write("barrier", None)
        print("the write was", "kept" if node.values.get("key") else "lost")


if __name__ == "__main__":
    main()
