# A follower loses what it has not synced, while its leader remembers the acknowledgement.
lanes:
  - {every: 500ms..1s, for: 200ms, faults: [{fault: power-failure, target: follower}]}
