# A node loses power between an append and its sync, and keeps a part of the append.
lanes:
  - {every: 1s..1500ms, for: 100ms, faults: [{fault: torn-write, target: n3, when: {call: sync, file: wal}}]}
