doc: A kill between two writes of a WAL record, and another after more writes.
steps:
  - {at: 1s, for: 200ms, do: {fault: kill, target: n1, when: {call: write, file: "c/#/#.wal", nth: 2}}}
  - {at: 5s, for: 200ms, do: {fault: kill, target: n1}}
