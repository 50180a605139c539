doc: One node's synced data is truncated while it is down. The node should refuse to start.
steps:
  - {at: 4s, for: 4s, do: {fault: truncate, target: one}}
