doc: A kill between creating a WAL and writing its header.
steps:
  - {at: 1s, for: 200ms, do: {fault: kill, target: n1, when: {call: write, file: "c/#/#.wal", after: truncate}}}
