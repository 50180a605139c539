# A node takes a snapshot, drops its log, and loses power.
steps:
  - {at: 1s, for: 50ms, do: {fault: snapshot, target: n1}}
  - {at: 3s, for: 500ms, do: {fault: power-failure, target: n1}}
