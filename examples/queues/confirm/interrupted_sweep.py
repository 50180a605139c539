"""Stops a SAQ worker while it sweeps the job of a dead one, without Tribunal.

    python3 interrupted_sweep.py URL kill|terminate|control

URL names an empty Redis database. With `control`, the sweeper is left alone. Exits with 1 if the job is lost.
"""

import asyncio
import sys
from typing import Any

import saq  # type: ignore[import-not-found,import-untyped,unused-ignore]

url, mode = sys.argv[1:]
queue = saq.Queue.from_url(url)


async def work(_context: object) -> None:
    await asyncio.sleep(1)


async def reaches(job: Any, status: str) -> bool:
    for _ in range(300):
        await job.refresh()
        if job.status == status:
            return True
        await asyncio.sleep(0.1)
    return False


async def main() -> bool:
    workers = []

    async def start_worker() -> None:
        workers.append(await asyncio.create_subprocess_exec(sys.executable, __file__, url, "worker"))

    try:
        await start_worker()
        # A sweep also takes a job that is just being fetched, so let the worker's first one pass.
        while not await queue.redis.exists(queue.namespace("sweep")):
            await asyncio.sleep(0.1)
        job = await queue.enqueue("work", retries=100, timeout=3)
        assert await reaches(job, "active")
        workers[0].kill()
        await start_worker()
        assert await reaches(job, "aborting")
        await asyncio.sleep(1)
        if mode != "control":
            getattr(workers[1], mode)()
        await start_worker()
        complete = await reaches(job, "complete")
        print("status:", job.status, {kind: await queue.count(kind) for kind in ("queued", "active", "incomplete")})
        return complete
    finally:
        for worker in workers:
            if worker.returncode is None:
                worker.kill()
            await worker.wait()


if mode == "worker":
    asyncio.run(saq.Worker(queue, [work], timers={"sweep": 2}).start())
else:
    sys.exit(0 if asyncio.run(main()) else 1)
