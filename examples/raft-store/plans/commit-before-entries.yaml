# n3 catches up on entries that are already committed, and is killed between two writes to its log.
steps:
  - {at: 500ms, for: 1500ms, do: {fault: partition, shape: isolate-one, target: n3, reset: true}}
  - {at: 1500ms, for: 200ms, do: {fault: kill, target: n3, when: {call: write, file: wal, nth: 2}}}
repeat-every: 4s
