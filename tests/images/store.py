"""A key-value store with a log, and one injected bug or habit: store.py HOST:PORT DIRECTORY MODE"""

import json
import mmap
import os
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

address, directory, mode = sys.argv[1:]
lock = threading.Lock()
values = {}

if mode == "absolute-path":
    # The directory that it first had is where it keeps its log for good.
    if not os.path.exists(f"{directory}/home"):
        os.symlink(directory, f"{directory}/home")
    directory = os.readlink(f"{directory}/home")
if mode == "linked-directory":
    os.makedirs("elsewhere", exist_ok=True)
    if not os.path.exists(f"{directory}/wal"):
        os.symlink(os.path.abspath("elsewhere"), f"{directory}/wal")
    directory += "/wal"
if mode == "slow-set-up":
    if not os.path.exists(f"{directory}/made"):
        os.mkdir(f"{directory}/made")
        open(f"{directory}/made/settings", "w").close()
    open(f"{directory}/made/settings").close()
path = {"outside": f"{directory}.outside.log", "shared": "outside.log"}.get(mode, f"{directory}/log")
log = os.open(path, os.O_RDWR | os.O_CREAT | (os.O_DSYNC if mode == "dsync" else 0))
if mode == "linked-file" and not os.path.exists("backup"):
    os.link(path, "backup")
if mode == "linked-mapping" and not os.path.lexists(f"{directory}/index"):
    os.symlink(os.path.abspath("index"), f"{directory}/index")
    index = os.open("index", os.O_RDWR | os.O_CREAT)
    os.ftruncate(index, 1)
    mmap.mmap(index, 0)[0] = 1
if mode == "no-sync":
    # A mapping that is gone does not hide later writes.
    os.ftruncate(log, os.fstat(log).st_size or 1)
    mmap.mmap(log, 0).close()
if mode == "mapped":
    os.ftruncate(log, 1 << 20)
    mapping = mmap.mmap(log, 0)

end = 0
for line in os.pread(log, 1 << 20, 0).splitlines(keepends=True):
    try:
        key, value = json.loads(line[: line.rindex(b"\n")])
    except ValueError:
        break
    values[key] = value
    end += len(line)
is_torn = end < os.fstat(log).st_size
if mode == "hang" and is_torn:
    threading.Event().wait()
if mode == "torn-tail":
    end = os.fstat(log).st_size
elif mode != "mapped":
    os.ftruncate(log, end)


def append(record):
    global end
    if mode == "crash" and is_torn:
        os._exit(3)
    for part in record[:3], record[3:]:
        if mode == "mapped":
            mapping[end : end + len(part)] = part
        else:
            os.pwrite(log, part, end)
        end += len(part)
    if mode == "mapped":
        mapping.flush()
    elif mode not in ("dsync", "no-sync", "absolute-path"):
        os.fsync(log)
    if mode in ("moved-in", "linked-in"):
        with open("spool", "w") as spool:
            spool.write(str(end))
    if mode == "moved-in":
        os.rename("spool", f"{directory}/{end}")
    if mode == "linked-in":
        os.link("spool", f"{directory}/{end}")
        os.unlink("spool")
    if mode in ("outside", "shared"):
        with open(f"{directory}/note", "w") as note:
            note.write(str(end))


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def answer(self, value):
        body = json.dumps({"value": value}).encode()
        self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))

    def do_GET(self):
        with lock:
            self.answer(values.get(self.path))

    def do_PUT(self):
        value = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["value"]
        with lock:
            values[self.path] = value
            if mode == "early-reply":
                self.answer(None)
            append(json.dumps([self.path, value]).encode() + b"\n")
            if mode != "early-reply":
                self.answer(None)


host, port = address.split(":")
ThreadingHTTPServer.request_queue_size = 128
ThreadingHTTPServer((host, int(port)), Handler).serve_forever()
