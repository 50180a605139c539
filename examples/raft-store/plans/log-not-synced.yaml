# All nodes lose what they have not synced.
steps:
  - {at: 3s, for: 500ms, do: {fault: power-failure, target: all}}
