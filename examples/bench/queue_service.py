"""A key-value service with a fixed number of workers and a fixed service time.

It computes when each request would be done and sleeps until then, so its capacity does not depend on
the speed of the machine. With `bug` it skips the queue by dropping writes.
"""

import asyncio
import contextlib
import heapq
import json
import random
import sys
import time
from typing import Any


class Service:
    def __init__(self, settings: dict[str, Any]) -> None:
        self.settings = settings
        self.values: dict[bytes, bytes] = {}
        self.free_at = [0.0] * settings["workers"]
        self.first_request: float | None = None

    async def work(self) -> None:
        computed = time.process_time() + self.settings.get("cpu-ms", 0) / 1000
        while time.process_time() < computed:
            pass
        now = time.monotonic()
        self.first_request = self.first_request or now
        start = max(now, heapq.heappop(self.free_at))
        stall = self.first_request + self.settings["stall"]
        if self.settings["stall"] and stall <= start < stall + 1:
            start = stall + 1
        done = start + self.settings["service-ms"] / 1000
        heapq.heappush(self.free_at, done)
        tail = self.settings.get("tail-ms", 0) / 1000 if random.random() < 0.03 else 0
        await asyncio.sleep(done - now + tail)

    async def respond(self, method: bytes, path: bytes, body: bytes) -> bytes:
        if method == b"PUT" and self.settings["bug"] and path in self.values:
            return b"null"
        await self.work()
        if method == b"PUT":
            self.values[path] = body
        return self.values.get(path, b"null")

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(asyncio.IncompleteReadError, ConnectionError):
            while True:
                head = await reader.readuntil(b"\r\n\r\n")
                method, path = head.split()[:2]
                length = head.lower().partition(b"content-length:")[2].split()[:1] or [b"0"]
                body = await self.respond(method, path, await reader.readexactly(int(length[0])))
                writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))


async def main() -> None:
    host, port = sys.argv[1].rsplit(":", 1)
    server = await asyncio.start_server(Service(json.loads(sys.argv[2])).serve, host, int(port), backlog=2048)
    print("listening", flush=True)
    await server.serve_forever()


asyncio.run(main())
