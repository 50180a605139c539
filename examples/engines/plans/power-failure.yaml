doc: One power failure.
steps:
  - {at: 3s, for: 200ms, do: {fault: power-failure, target: n1}}
