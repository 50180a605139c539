doc: A kill before the WAL is synced, and a power failure before the first sync after the recovery.
steps:
  - {at: 1s, for: 400ms, do: {fault: kill, target: n1, when: {call: sync, file: test.db-wal}}}
  - {at: 1300ms, for: 400ms, do: {fault: power-failure, target: n1, when: {call: sync, file: test.db-wal}}}
  - {at: 4s, for: 400ms, do: {fault: kill, target: n1, when: {call: sync, file: test.db-wal}}}
  - {at: 4300ms, for: 400ms, do: {fault: power-failure, target: n1, when: {call: sync, file: test.db-wal}}}
  - {at: 7s, for: 400ms, do: {fault: kill, target: n1, when: {call: sync, file: test.db-wal}}}
  - {at: 7300ms, for: 400ms, do: {fault: power-failure, target: n1, when: {call: sync, file: test.db-wal}}}
