"""The job on RQ: python3 rq_jobs.py api ADDRESS | worker"""

import asyncio
import time
from typing import Any

import redis  # type: ignore[import-not-found,import-untyped,unused-ignore]
import rq  # type: ignore[import-not-found,import-untyped,unused-ignore]
from job_service import ATTEMPTS, REDIS, main, record

STALLED_SECONDS = 4
connection: Any = redis.Redis.from_url(REDIS)
# Only a worker with a single queue keeps a job in Redis while it fetches it.
queue = rq.Queue(connection=connection)


class Producer:
    async def enqueue(self, item: str) -> None:
        await asyncio.to_thread(queue.enqueue, record, item, retry=rq.Retry(ATTEMPTS), job_timeout=3)

    async def backlog(self) -> int:
        counts = connection.pipeline().llen(queue.key).llen(queue.intermediate_queue_key)
        return sum(await asyncio.to_thread(counts.zcard(queue.started_job_registry.key).execute))


def shorten_recovery() -> None:
    """RQ has no settings for these times: a minute until a job is stalled, and locks of 5 and 15 minutes."""
    locks = (queue.registry_cleaning_key, queue.started_job_registry.cleanup_lock_key)
    plain_set = connection.set

    def set_key(key: str, value: object, **options: object) -> object:
        return plain_set(key, value, **(options | {"ex": STALLED_SECONDS} if key in locks else options))

    def is_stalled(fetched: Any, job_id: str) -> bool:
        since = fetched.get_first_seen(job_id)
        return bool(since and time.time() - since.timestamp() > STALLED_SECONDS)

    connection.set = set_key
    rq.intermediate_queue.IntermediateQueue.should_be_cleaned_up = is_stalled
    rq.Worker.get_heartbeat_ttl = lambda *_, **__: STALLED_SECONDS


def worker() -> None:
    shorten_recovery()
    # An idle worker looks for stalled jobs only between fetches, which block for `worker_ttl` less 15 s.
    rq.Worker(queue, connection=connection, maintenance_interval=2, worker_ttl=16).work()


main(Producer, worker=worker)
