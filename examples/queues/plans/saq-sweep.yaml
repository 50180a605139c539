doc: A kill leaves a job stuck, and a second one hits the worker while it sweeps that job.
steps:
  - {at: 1s, for: 100ms, do: {fault: kill, when: {request: "PUT /items/*", from: worker}}}
  - {at: 1200ms, for: 100ms, do: {fault: kill, when: {reply: PSUBSCRIBE, from: worker}}}
