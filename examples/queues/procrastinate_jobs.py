"""The job on Procrastinate: python3 procrastinate_jobs.py api ADDRESS | worker | migrate"""

import procrastinate  # type: ignore[import-not-found,import-untyped,unused-ignore]
from job_service import ATTEMPTS, POSTGRES, main, record

STALLED_SECONDS = 3
app = procrastinate.App(connector=procrastinate.PsycopgConnector(conninfo=POSTGRES, min_size=2, max_size=4))
task = app.task(name="record", retry=procrastinate.RetryStrategy(max_attempts=ATTEMPTS, wait=1))(record)


class Producer:
    async def enqueue(self, item: str) -> None:
        await app.open_async()
        await task.defer_async(item=item)

    async def backlog(self) -> int:
        await app.open_async()
        waiting = await app.job_manager.list_jobs_async(task="record", status="todo")
        stalling = await app.job_manager.get_stalled_jobs(task_name="record", seconds_since_heartbeat=1)
        return len([*waiting, *stalling])


async def recover(timestamp: int) -> None:
    for stalled in await app.job_manager.get_stalled_jobs(seconds_since_heartbeat=STALLED_SECONDS):
        await app.job_manager.retry_job(stalled)


async def worker() -> None:
    app.periodic(cron="* * * * * */2")(app.task(name="recover", queueing_lock="recover")(recover))
    async with app.open_async():
        await app.run_worker_async(concurrency=2, fetch_job_polling_interval=0.5, update_heartbeat_interval=0.5)


async def migrate() -> None:
    async with app.open_async():
        await app.schema_manager.apply_schema_async()


main(Producer, worker=worker, migrate=migrate)
