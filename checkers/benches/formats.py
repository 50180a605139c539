#!/usr/bin/env python3
"""Compares `tribunal check` on a Jepsen EDN history with the same history in JSONL.

    checkers/benches/formats.py target/release/tribunal [--operations 1000000] [--rounds 5]

Generates a register history and a list-append history as Jepsen writes them, and converts each with
`tribunal convert` to JSONL and to Tribunal's own EDN. Checks the three files in turn for several
rounds, and prints a Markdown table of medians. The default size needs 1 GB in $TMPDIR.
"""

import argparse
import os
import random
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple, Protocol

CLIENTS = 20
# The share of operations that end in :info, after which the client gets a new process number.
CRASHES = 0.001


class Workload(Protocol):
    """A correct database and the requests of its clients."""

    def operation(self, rng: random.Random) -> tuple[str, str, str]:
        """Performs an operation. Returns its :f, and the :value of its :invoke and of its :ok."""


class Registers:
    """Independent registers, each used for 200 operations."""

    def __init__(self) -> None:
        self.count = 0
        self.value = "nil"

    def operation(self, rng: random.Random) -> tuple[str, str, str]:
        key, step = divmod(self.count, 200)
        self.count += 1
        if step == 0:
            self.value = "nil"
        if rng.random() < 0.5:
            return "read", f"[{key} nil]", f"[{key} {self.value}]"
        self.value = str(self.count)
        return "write", f"[{key} {self.value}]", f"[{key} {self.value}]"


class Lists:
    """Transactions of 1 to 4 steps on 10 lists. A list is replaced after 32 appends."""

    def __init__(self) -> None:
        self.lists: list[tuple[int, list[str]]] = [(key, []) for key in range(10)]
        self.next_key = len(self.lists)

    def operation(self, rng: random.Random) -> tuple[str, str, str]:
        asked, told = [], []
        for _ in range(rng.randint(1, 4)):
            slot = rng.randrange(len(self.lists))
            key, items = self.lists[slot]
            if rng.random() < 0.5:
                asked.append(f"[:r {key} nil]")
                told.append(f"[:r {key} [{' '.join(items)}]]" if items else asked[-1])
                continue
            items.append(str(len(items) + 1))
            asked.append(f"[:append {key} {items[-1]}]")
            told.append(asked[-1])
            if len(items) == 32:
                self.lists[slot] = (self.next_key, [])
                self.next_key += 1
        return "txn", f"[{' '.join(asked)}]", f"[{' '.join(told)}]"


def events(workload: Workload, operations: int) -> Iterator[str]:
    """The fields of each event but :index and :time. Operations take effect when they are invoked."""
    rng = random.Random(7)
    processes = list(range(CLIENTS))
    completions: dict[int, str] = {}
    while operations or completions:
        client = rng.randrange(CLIENTS)
        if client in completions:
            yield completions.pop(client)
        elif operations:
            operations -= 1
            f, asked, told = workload.operation(rng)
            head = f":process {processes[client]}, :f :{f}"
            yield f":type :invoke, {head}, :value {asked}"
            completions[client] = f":type :ok, {head}, :value {told}"
            if rng.random() < CRASHES:
                completions[client] = f":type :info, {head}, :value {asked}, :error :timeout"
                processes[client] += CLIENTS
            if operations % 10_000 == 0:
                yield ":type :info, :process :nemesis, :f :start-partition, :value :majority"


class Cost(NamedTuple):
    wall: float
    cpu: float
    megabytes: float


def check(binary: str, file: Path) -> Cost:
    """Runs `tribunal check`, which must find the history valid."""
    start = time.monotonic()
    with tempfile.TemporaryFile("w+") as output:
        child = subprocess.Popen([binary, "check", file], stdout=output, stderr=output)
        _, status, usage = os.wait4(child.pid, 0)
        wall = time.monotonic() - start
        child.returncode = os.waitstatus_to_exitcode(status)
        if child.returncode != 0:
            output.seek(0)
            sys.exit(f"checking {file.name} ended with {child.returncode}:\n{output.read()}")
    # macOS counts bytes, Linux kibibytes.
    megabytes = usage.ru_maxrss / (1 << 20 if sys.platform == "darwin" else 1 << 10)
    return Cost(wall, usage.ru_utime + usage.ru_stime, megabytes)


def write_files(binary: str, workload: Workload, operations: int, folder: Path) -> dict[str, Path]:
    """One history in each format, by the name of the format."""
    jepsen, jsonl, converted = folder / "jepsen.edn", folder / "own.jsonl", folder / "own.edn"
    with jepsen.open("w") as file:
        for index, fields in enumerate(events(workload, operations)):
            file.write(f"{{:index {index}, :time {index * 50_021}, {fields}}}\n")
    for target in (jsonl, converted):
        subprocess.run([binary, "convert", jepsen, target], check=True)
    return {"JSONL": jsonl, "Jepsen EDN": jepsen, "converted EDN": converted}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("binary", help="the path of tribunal")
    parser.add_argument("--operations", type=int, default=1_000_000, help="in each history")
    parser.add_argument("--rounds", type=int, default=5, help="how often each file is checked")
    args = parser.parse_args()
    if args.operations < 1 or args.rounds < 1:
        parser.error("--operations and --rounds must be at least 1")
    print("| history | format | wall s | CPU s | peak MB | wall / JSONL | memory / JSONL |")
    print("|---|---|---|---|---|---|---|", flush=True)
    workloads: dict[str, Workload] = {"register": Registers(), "list-append": Lists()}
    for name, workload in workloads.items():
        with tempfile.TemporaryDirectory() as folder:
            files = write_files(args.binary, workload, args.operations, Path(folder))
            rounds = [[check(args.binary, file) for file in files.values()] for _ in range(args.rounds)]
        medians = [Cost(*map(statistics.median, zip(*costs))) for costs in zip(*rounds)]
        for label, (wall, cpu, megabytes) in zip(files, medians):
            ratios = f"{wall / medians[0].wall:.2f} | {megabytes / medians[0].megabytes:.2f}"
            print(f"| {name} | {label} | {wall:.2f} | {cpu:.2f} | {megabytes:.0f} | {ratios} |", flush=True)


if __name__ == "__main__":
    main()
