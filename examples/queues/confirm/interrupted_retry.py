"""Ends a worker's connection while it schedules a retry, without Tribunal.

    python3 interrupted_retry.py URL procrastinate|pgqueuer-pool|pgqueuer-connection [control]

URL names an empty PostgreSQL database. With `control`, the connection is left alone. Exits with 1 if no retry comes.
"""

import asyncio
import sys
from contextlib import suppress
from datetime import timedelta

import asyncpg  # type: ignore[import-not-found,import-untyped,unused-ignore]
import pgqueuer  # type: ignore[import-not-found,import-untyped,unused-ignore]
import procrastinate  # type: ignore[import-not-found,import-untyped,unused-ignore]

url, library, *control = sys.argv[1:]
started, row_locked, retried = asyncio.Event(), asyncio.Event(), asyncio.Event()


async def fail_once(_job: object = None) -> None:
    if not started.is_set():
        started.set()
        await row_locked.wait()
        raise OSError("try again")
    retried.set()


async def run_procrastinate() -> None:
    app = procrastinate.App(connector=procrastinate.PsycopgConnector(conninfo=url))

    async def recover(timestamp: int) -> None:
        for stalled in await app.job_manager.get_stalled_jobs():
            await app.job_manager.retry_job(stalled)

    app.periodic(cron="* * * * * */5")(app.task(name="recover")(recover))
    async with app.open_async():
        await app.schema_manager.apply_schema_async()
        await app.task(name="job", retry=True)(fail_once).defer_async()
        await app.run_worker_async()


async def run_pgqueuer() -> None:
    queries = pgqueuer.Queries(pgqueuer.AsyncpgDriver(await asyncpg.connect(url)))
    await queries.install()
    await queries.enqueue("job", None)
    while True:
        if library == "pgqueuer-pool":
            driver = pgqueuer.AsyncpgPoolDriver(await asyncpg.create_pool(url))
        else:
            driver = pgqueuer.AsyncpgDriver(await asyncpg.connect(url))
        manager = pgqueuer.QueueManager(pgqueuer.Queries(driver))
        manager.entrypoint("job", executor_factory=pgqueuer.DatabaseRetryEntrypointExecutor)(fail_once)
        with suppress(asyncpg.InterfaceError, asyncpg.PostgresError):
            await manager.run(dequeue_timeout=timedelta(seconds=1))


async def main() -> bool:
    run, table = (run_procrastinate, "procrastinate_jobs") if library == "procrastinate" else (run_pgqueuer, "pgqueuer")
    worker = asyncio.create_task(run())
    await asyncio.wait_for(started.wait(), 30)
    holder, admin = await asyncpg.connect(url), await asyncpg.connect(url)
    # The lock holds the statement of the retry, so that its connection can be found.
    waiting = """SELECT pid FROM pg_stat_activity
        WHERE $1 = ANY(pg_blocking_pids(pid)) AND query ~ 'procrastinate_retry_job|attempts \\+ 1'"""
    async with holder.transaction():
        await holder.execute(f"SELECT FROM {table} WHERE id = 1 FOR UPDATE")
        row_locked.set()
        while not (pid := await admin.fetchval(waiting, holder.get_server_pid())):
            await asyncio.sleep(0.05)
        if not control:
            await admin.execute("SELECT pg_terminate_backend($1, 5000)", pid)
    # Both libraries take a job to be stalled after 30 s.
    with suppress(asyncio.TimeoutError):
        await asyncio.wait_for(retried.wait(), 75)
    status = await admin.fetchval(f"SELECT status FROM {table} WHERE id = 1")
    print(f"retried: {retried.is_set()}, status: {status or 'deleted'}, worker running: {not worker.done()}", flush=True)
    return retried.is_set()


sys.exit(0 if asyncio.run(main()) else 1)
