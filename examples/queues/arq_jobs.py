"""The job on arq: python3 arq_jobs.py api ADDRESS | worker"""

import asyncio

import arq  # type: ignore[import-not-found,import-untyped,unused-ignore]
from job_service import ATTEMPTS, REDIS, main, record

pool = arq.ArqRedis.from_url(REDIS)


class Producer:
    async def enqueue(self, item: str) -> None:
        if not await pool.enqueue_job("run", item):
            raise RuntimeError("not enqueued")

    async def backlog(self) -> int:
        return int(await pool.zcard(pool.default_queue_name))


async def run(_context: object, item: str) -> None:
    # arq retries only on request. Any other error ends the job, and so would the cancellation at its timeout.
    try:
        await asyncio.to_thread(record, item)
    except (Exception, asyncio.CancelledError) as error:
        raise arq.Retry(defer=0.5) from error


def worker() -> None:
    arq.Worker([run], redis_pool=pool, max_tries=ATTEMPTS, job_timeout=3, poll_delay=0.2).run()


main(Producer, worker=worker)
