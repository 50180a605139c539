"""A key-value service that retries its slow database. Usage: retrying_service.py HOST:PORT true|false

The second argument turns the retry budget on. The database is modelled with sleeps, so its capacity
is the same on every machine.
"""

import asyncio
import json
import sys
import time

QUERY_SECONDS = 0.02
LONGEST_QUEUE_SECONDS = 1.0
TIMEOUT_SECONDS = 0.4
ATTEMPTS = 5


class Database:
    """Runs one query at a time, including those whose caller has given up."""

    def __init__(self) -> None:
        self.busy_until = 0.0

    async def query(self) -> bool:
        """Returns whether the query finished before its timeout."""
        now = time.monotonic()
        wait = max(self.busy_until - now, 0.0) + QUERY_SECONDS
        if wait <= LONGEST_QUEUE_SECONDS:
            self.busy_until = now + wait
        await asyncio.sleep(min(wait, TIMEOUT_SECONDS))
        return wait <= TIMEOUT_SECONDS


class Service:
    def __init__(self, has_budget: bool) -> None:
        self.has_budget = has_budget
        self.budget = 0.0
        self.database = Database()
        self.values: dict[str, int] = {}

    async def query_with_retries(self) -> bool:
        # Each request earns a tenth of a retry, so retries add at most 10 % to the load.
        self.budget = min(self.budget + 0.1, 10.0)
        for _ in range(ATTEMPTS):
            if await self.database.query():
                return True
            if self.has_budget:
                if self.budget < 1:
                    break
                self.budget -= 1
        return False

    async def respond(self, method: str, path: str) -> tuple[str, str]:
        if not await self.query_with_retries():
            return "503 Service Unavailable", "the database timed out"
        key, _, value = path[1:].partition("/")
        if method == "PUT":
            self.values[key] = int(value)
        return "200 OK", json.dumps({"value": self.values.get(key)})

    async def serve(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        try:
            while True:
                method, path = (
                    (await reader.readuntil(b"\r\n\r\n")).decode().split()[:2]
                )
                status, body = await self.respond(method, path)
                writer.write(
                    f"HTTP/1.1 {status}\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode()
                )
        except (asyncio.IncompleteReadError, ConnectionError):
            writer.close()


async def main() -> None:
    host, port = sys.argv[1].rsplit(":", 1)
    service = Service(has_budget=sys.argv[2] == "true")
    server = await asyncio.start_server(service.serve, host, int(port), backlog=1024)
    await server.serve_forever()


if __name__ == "__main__":
    asyncio.run(main())
