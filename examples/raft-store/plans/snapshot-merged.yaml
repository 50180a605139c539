# n3 is away while keys are deleted, and catches up from a snapshot.
steps:
  - {at: 500ms, for: 1500ms, do: {fault: kill, target: n3}}
  - {at: 1700ms, for: 50ms, do: {fault: snapshot, target: "n1,n2"}}
repeat-every: 2500ms
