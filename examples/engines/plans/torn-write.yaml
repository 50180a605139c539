doc: One power failure that tears the unsynced writes, just before a sync.
steps:
  - {at: 1s, for: 200ms, do: {fault: torn-write, target: n1, when: {call: sync}}}
