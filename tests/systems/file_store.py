"""A correct register store with one file per key. Usage: file_store.py ADDRESS DIRECTORY HOW

HOW is how it makes a write durable: fsync, syncfs, sync or not-at-all. With `signals` it uses fsync, and has
an interval timer whose handler lacks SA_RESTART. Like most databases, it exits after a disk error.
Only with `syncfs` does it also make its renames durable.
"""
import ctypes
import os
import signal
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

address, directory, how = sys.argv[1:]
libc = ctypes.CDLL(None, use_errno=True)
syncs = {"syncfs": libc.syncfs, "sync": lambda fd: os.sync(), "not-at-all": lambda fd: 0}
if how == "signals":
    signal.signal(signal.SIGALRM, lambda *_: None)
    signal.setitimer(signal.ITIMER_REAL, 0.0005, 0.0005)


def checked(result):
    if result == -1:
        sys.stderr.write(os.strerror(ctypes.get_errno()))
        os._exit(1)
    return result


class Handler(BaseHTTPRequestHandler):
    def reply(self, body):
        self.wfile.write(b"HTTP/1.0 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))

    def do_GET(self):
        path = directory + self.path
        self.reply(os.path.exists(path) and Path(path).read_bytes() or b"null")

    def do_PUT(self):
        value, new = self.rfile.read(int(self.headers["Content-Length"])), (directory + "/new").encode()
        fd = checked(libc.open(new, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600))
        checked(libc.write(fd, value, len(value)))
        checked(syncs.get(how, libc.fsync)(fd))
        os.close(fd)
        checked(libc.rename(new, (directory + self.path).encode()))
        if how == "syncfs":
            fd = os.open(directory, os.O_RDONLY)
            checked(libc.syncfs(fd))
            os.close(fd)
        self.reply(b"{}")


host, port = address.split(":")
HTTPServer.request_queue_size = 128
HTTPServer((host, int(port)), Handler).serve_forever()
