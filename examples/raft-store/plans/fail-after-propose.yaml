# An isolated follower has forwarded writes when it gives up on its leader. They arrive after healing.
lanes:
  - {every: 500ms..1s, for: 1200ms..1500ms, faults: [{fault: partition, shape: isolate-one}]}
steps:
  - {at: 500ms, for: 12s, do: {fault: surge, factor: 2}}
