"""The job as a workflow with one activity on Temporal: python3 temporal_jobs.py api ADDRESS | worker"""

import asyncio
from datetime import timedelta

from job_service import STORE, main, record
from temporalio import activity, client, common, worker, workflow  # type: ignore[import-not-found,import-untyped,unused-ignore]

SECOND = timedelta(seconds=1)


@activity.defn  # type: ignore[misc,untyped-decorator,unused-ignore]
async def attempt(item: str) -> None:
    await asyncio.to_thread(record, item)


@workflow.defn(sandboxed=False)
class Record:
    @workflow.run  # type: ignore[misc,untyped-decorator,unused-ignore]
    async def run(self, item: str) -> None:
        forever = common.RetryPolicy(maximum_interval=SECOND)
        await workflow.execute_activity(attempt, item, start_to_close_timeout=3 * SECOND, retry_policy=forever)


class Producer:
    def __init__(self) -> None:
        self.server = asyncio.ensure_future(client.Client.connect(STORE, lazy=True))

    async def enqueue(self, item: str) -> None:
        await (await self.server).start_workflow(Record.run, item, id=item, task_queue="jobs", task_timeout=3 * SECOND)

    async def backlog(self) -> int:
        return int((await (await self.server).count_workflows("ExecutionStatus = 'Running'")).count)


async def work() -> None:
    server = await client.Client.connect(STORE)
    print("Starting worker", flush=True)
    await worker.Worker(server, task_queue="jobs", workflows=[Record], activities=[attempt], max_cached_workflows=0).run()


main(Producer, worker=work)
