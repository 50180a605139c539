"""The job on PGQueuer: python3 pgqueuer_jobs.py api ADDRESS | worker | migrate"""

import asyncio
import os
from datetime import timedelta
from functools import partial

import asyncpg  # type: ignore[import-not-found,import-untyped,unused-ignore]
import pgqueuer  # type: ignore[import-not-found,import-untyped,unused-ignore]
from job_service import ATTEMPTS, POSTGRES, main, record

SECOND = timedelta(seconds=1)


class Producer:
    def __init__(self) -> None:
        self.pool = asyncio.ensure_future(asyncpg.create_pool(POSTGRES, min_size=0, max_size=4))

    async def enqueue(self, item: str) -> None:
        async with (await self.pool).acquire() as connection:
            await pgqueuer.Queries(pgqueuer.AsyncpgDriver(connection)).enqueue("record", item.encode())

    async def backlog(self) -> int:
        pool = await self.pool
        return int(await pool.fetchval("SELECT count(*) FROM pgqueuer WHERE status IN ('queued', 'picked')"))


async def run(job: pgqueuer.Job) -> None:
    await asyncio.to_thread(record, job.payload.decode())


async def worker() -> None:
    if os.environ["DRIVER"] == "pool":
        driver = pgqueuer.AsyncpgPoolDriver(await asyncpg.create_pool(POSTGRES, min_size=2, max_size=4))
    else:
        driver = pgqueuer.AsyncpgDriver(await asyncpg.connect(POSTGRES))
    manager = pgqueuer.QueueManager(pgqueuer.Queries(driver))
    retrying = partial(pgqueuer.DatabaseRetryEntrypointExecutor, max_attempts=ATTEMPTS, backoff_multiplier=1)
    manager.entrypoint("record", on_failure="hold", executor_factory=retrying)(run)
    await manager.verify_structure()
    print("Starting worker", flush=True)
    await manager.run(dequeue_timeout=SECOND, heartbeat_timeout=3 * SECOND, shutdown_on_listener_failure=True)


async def migrate() -> None:
    await pgqueuer.Queries(pgqueuer.AsyncpgDriver(await asyncpg.connect(POSTGRES))).install()


main(Producer, worker=worker, migrate=migrate)
