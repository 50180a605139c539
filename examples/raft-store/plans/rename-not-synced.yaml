# All nodes replace their logs, append to the new ones, and lose power. This needs --file-system strict.
steps:
  - {at: 1s, for: 50ms, do: {fault: snapshot, target: all}}
  - {at: 3s, for: 500ms, do: {fault: power-failure, target: all}}
repeat-every: 6s
