"""The stages of the comparison with a full ext4: `prepare`, `fill BALLAST` and `call RESULTS`."""

import contextlib
import ctypes
import errno
import itertools
import os
import sys
from collections.abc import Callable
from pathlib import Path

PAGE, KEEP_SIZE = 4096, 1
libc = ctypes.CDLL(None, use_errno=True)


def fd(name: str, flags: int = 0) -> int:
    return os.open(name, os.O_RDWR | flags, 0o644)


def allocate(name: str, mode: int, offset: int, length: int) -> None:
    if libc.fallocate(fd(name), mode, ctypes.c_long(offset), ctypes.c_long(length)):
        raise OSError(ctypes.get_errno(), "fallocate")


def prepare() -> None:
    sizes = {"log": PAGE - 16, "vector": PAGE - 3, "small": 100, "pages": 2 * PAGE}
    for name in *sizes, "sized", "reserved", "sparse", "empty", "replaced":
        Path(name).write_bytes(b"o" * sizes.get(name, 0))
    allocate("sized", 0, 0, 2 * PAGE)
    allocate("reserved", KEEP_SIZE, 0, 2 * PAGE)
    os.mkdir("directory")


def fill(ballast: str) -> None:
    """Blocks that were set aside for delayed allocation come back with a sync, so this takes several rounds."""
    file = fd(ballast, os.O_APPEND)
    for size in 1 << 20, PAGE, PAGE, PAGE:
        with contextlib.suppress(OSError):
            while True:
                os.write(file, bytes(size))
        libc.syncfs(file)
    # A file with four extents cannot take the last block, since a fifth needs a block for the extent tree as well.
    with contextlib.suppress(OSError):
        for number in itertools.count():
            os.write(fd(f"{ballast}-{number}", os.O_CREAT), bytes(PAGE))
    libc.syncfs(file)


CALLS: dict[str, Callable[[], object]] = {
    "append across a block": lambda: os.write(fd("log", os.O_APPEND), b"n" * 40),
    "append again": lambda: os.write(fd("log", os.O_APPEND), b"n" * 24),
    "append nothing": lambda: os.write(fd("log", os.O_APPEND), b""),
    "cut the torn record off": lambda: os.truncate("log", PAGE - 16),
    "repeat the record": lambda: os.write(fd("log", os.O_APPEND), b"m" * 40),
    "sync": lambda: os.fsync(fd("log")),
    "append a vector": lambda: os.writev(fd("vector", os.O_APPEND), [b"12", b"345"]),
    "append within a block": lambda: os.write(fd("small", os.O_APPEND), b"n" * 40),
    "overwrite": lambda: os.pwrite(fd("pages"), b"n" * PAGE, 100),
    "overwrite and grow": lambda: os.pwrite(fd("pages"), b"m" * 2 * PAGE, PAGE),
    "write to a read-only descriptor": lambda: os.write(os.open("empty", os.O_RDONLY), b"n"),
    "write into preallocated space": lambda: os.pwrite(fd("sized"), b"n" * PAGE, 100),
    "append into preallocated space": lambda: os.write(fd("reserved", os.O_APPEND), b"n" * 2 * PAGE),
    "append beyond it": lambda: os.write(fd("reserved", os.O_APPEND), b"n"),
    "grow by truncation": lambda: os.truncate("sparse", 8 * PAGE),
    "write into a hole": lambda: os.pwrite(fd("sparse"), b"n", PAGE),
    "allocate a hole": lambda: allocate("sparse", 0, 0, PAGE),
    "allocate beyond the end": lambda: allocate("pages", KEEP_SIZE, 2 * PAGE, PAGE),
    "allocate again": lambda: allocate("sized", 0, 0, 2 * PAGE),
    "copy": lambda: os.copy_file_range(fd("small"), fd("empty"), 50),
    "copy nothing": lambda: os.copy_file_range(fd("replaced"), fd("empty"), 50),
    "create an existing file": lambda: os.close(fd("log", os.O_CREAT)),
    "create it exclusively": lambda: os.close(fd("log", os.O_CREAT | os.O_EXCL)),
    "create a new file": lambda: os.close(fd("new", os.O_CREAT)),
    "write to it": lambda: os.write(fd("new"), b"n"),
    "make an existing directory": lambda: os.mkdir("directory"),
    "make a new directory": lambda: os.mkdir("further"),
    "make one without a parent": lambda: os.mkdir("missing/further"),
    "rename to an existing name": lambda: os.rename("new", "replaced"),
    "rename to a new name": lambda: os.rename("replaced", "renamed"),
    "rename a missing file": lambda: os.rename("missing", "found"),
    "link": lambda: os.link("small", "linked"),
    "delete": lambda: os.unlink("renamed"),
}


def result(call: Callable[[], object]) -> object:
    try:
        return call()
    except OSError as error:
        return errno.errorcode[error.errno or 0]


if sys.argv[1] == "prepare":
    prepare()
elif sys.argv[1] == "fill":
    fill(sys.argv[2])
else:
    Path(sys.argv[2]).write_text("".join(f"{name}: {result(call)}\n" for name, call in CALLS.items()))
