# n3 falls behind a snapshot. It is killed once it has saved that, before it has replaced its log.
steps:
  - {at: 1s, for: 4s, do: {fault: partition, shape: isolate-one, target: n3, reset: true}}
  - {at: 4s, for: 50ms, do: {fault: snapshot, target: "n1,n2"}}
  - {at: 4500ms, for: 200ms, do: {fault: kill, target: n3, when: {call: rename, file: wal}}}
