"""The job on SAQ: python3 saq_jobs.py api ADDRESS | worker"""

import asyncio

import saq  # type: ignore[import-not-found,import-untyped,unused-ignore]
from job_service import ATTEMPTS, REDIS, main, record

queue = saq.Queue.from_url(REDIS)


class Producer:
    async def enqueue(self, item: str) -> None:
        if not await queue.enqueue("run", item=item, retries=ATTEMPTS, retry_delay=0.5, timeout=3):
            raise RuntimeError("not enqueued")

    async def backlog(self) -> int:
        # A job that is being swept is in no list, but has an abort key for those 5 s.
        return int(await queue.count("incomplete")) + len(await queue.redis.keys("saq:abort:*"))


async def run(_context: object, item: str) -> None:
    await asyncio.to_thread(record, item)


async def worker() -> None:
    await saq.Worker(queue, [run], concurrency=2, timers={"sweep": 2}, dequeue_timeout=1).start()


main(Producer, worker=worker)
