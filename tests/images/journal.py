"""An embedded store that appends to a journal. The setting `mode` chooses how it meets a full disk or a failed read."""

import contextlib
import ctypes
import json
import os
import time

from embedded import DATA, settings
from registers import serve_registers

MODE, RECORD, KEEP_SIZE = settings()["mode"], 60, 1
journal = os.open(f"{DATA}/journal", os.O_RDWR | os.O_CREAT, 0o666)
values: dict[str, str | None] = {}
end = failures = 0
with contextlib.suppress(ValueError, *([OSError] if MODE == "ignores-read-error" else [])):
    while (line := os.pread(journal, RECORD, end)).endswith(b"\n"):
        values.update(json.loads(line))
        end += RECORD
if MODE == "preallocates":
    os.posix_fallocate(journal, 0, 1 << 20)
os.lseek(journal, end, os.SEEK_SET)


def append(record: bytes) -> None:
    global failures
    start = os.lseek(journal, 0, os.SEEK_CUR)
    if MODE == "reserves" and ctypes.CDLL(None).fallocate(journal, KEEP_SIZE, *map(ctypes.c_long, [start, RECORD])):
        raise OSError("the disk is full")
    try:
        rest = record
        while rest:
            rest = rest[os.write(journal, rest) :]
    except OSError:
        if MODE in ("reserves", "preallocates"):
            return  # A full disk cannot cause this, so the write is lost only if the model is wrong.
        failures += 1
        if MODE == "gives-up-late" and failures > 10:
            os._exit(1)
        if MODE not in ("keeps-torn-record", "gives-up-late"):
            os.lseek(journal, start, os.SEEK_SET)
        if MODE != "sleeps":
            raise
        time.sleep(60)
        append(record)


def put(key: str, value: str | None = None) -> None:
    append(json.dumps({key: value}).encode().ljust(RECORD - 1) + b"\n")
    values[key] = value


serve_registers(values.get, put, put)
