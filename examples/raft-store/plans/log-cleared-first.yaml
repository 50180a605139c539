# n3 falls behind a snapshot, and is killed just before it has saved that.
steps:
  - {at: 1s, for: 4s, do: {fault: partition, shape: isolate-one, target: n3, reset: true}}
  - {at: 4s, for: 50ms, do: {fault: snapshot, target: "n1,n2"}}
  - {at: 4500ms, for: 200ms, do: {fault: kill, target: n3, when: {call: rename, file: snapshot}}}
