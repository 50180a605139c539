doc: The statement that schedules a retry is lost, and its worker goes on.
steps:
  - {at: 2s, for: 100ms, do: {fault: drop-request, when: {request: "SELECT procrastinate_retry_job*", from: worker}}}
