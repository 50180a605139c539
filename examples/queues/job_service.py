"""What the tests share: the job, and the API that enqueues it. STORE and LEDGER are the addresses of those roles."""

import asyncio
import json
import logging
import os
import sys
from collections.abc import Callable, Coroutine
from contextlib import closing, suppress
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any, Protocol

ATTEMPTS = 1000
STORE = os.environ["STORE"]
POSTGRES = f"postgresql://shop@{STORE}/postgres?sslmode=disable"
REDIS = f"redis://{STORE}"


class Producer(Protocol):
    async def enqueue(self, item: str) -> None:
        """Returns once the library has accepted a job that calls `record(item)`."""

    async def backlog(self) -> int:
        """Counts the jobs that the library is still going to run."""


def ask_ledger(method: str, path: str) -> object:
    with closing(HTTPConnection(os.environ["LEDGER"], timeout=1)) as connection:
        connection.request(method, path)
        response = connection.getresponse()
        if response.status != 200:
            raise OSError(f"the ledger answered {response.status} to {path}")
        return json.load(response)


def record(item: str) -> None:
    """The job. An item is the path /items/KEY/VALUE, and the ledger ignores repeats."""
    ask_ledger("PUT", item)


def serve(address: str, answer: Callable[[str, str], object]) -> None:
    """Serves `answer(method, path)` as JSON."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            try:
                status, body = 200, answer(self.command, self.path)
            except Exception as error:  # noqa: BLE001 - any error leaves the outcome unknown
                status, body = 500, repr(error)
            data = json.dumps(body)
            with suppress(ConnectionError):
                self.wfile.write(f"HTTP/1.0 {status} \r\nContent-Length: {len(data)}\r\n\r\n{data}".encode())

        do_PUT = do_GET

    host, port = address.split(":")
    ThreadingHTTPServer.request_queue_size = 128
    ThreadingHTTPServer((host, int(port)), Handler).serve_forever()


async def api(address: str, make_producer: Callable[[], Producer]) -> None:
    loop, producer = asyncio.get_running_loop(), make_producer()

    def answer(method: str, path: str) -> object:
        if method == "PUT":
            return asyncio.run_coroutine_threadsafe(producer.enqueue(path), loop).result()
        if path == "/backlog":
            return asyncio.run_coroutine_threadsafe(producer.backlog(), loop).result()
        return ask_ledger(method, path)

    await asyncio.to_thread(serve, address, answer)


def main(producer: Callable[[], Producer], **commands: Callable[[], Coroutine[Any, Any, None] | None]) -> None:
    """Runs `api ADDRESS`, or the command that the first argument names."""
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(message)s")
    work = api(sys.argv[2], producer) if sys.argv[1] == "api" else commands[sys.argv[1]]()
    if work:
        asyncio.run(work)
