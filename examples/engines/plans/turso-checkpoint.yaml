doc: A kill before a checkpoint truncates the WAL.
steps:
  - {at: 1s, for: 200ms, do: {fault: kill, target: n1, when: {call: truncate, file: test.db-wal, after: sync}}}
