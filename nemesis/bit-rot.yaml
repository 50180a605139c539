doc: A synced bit of one node's data is flipped while it is down. The node should refuse to start; the others continue.
steps:
  - {at: 4s, for: 4s, do: {fault: bit-flip, target: one}}
