doc: A kill of the worker during a job, before the job has taken effect.
steps:
  - {at: 1s, for: 100ms, do: {fault: kill, when: {request: "PUT /items/*", from: worker}}}
