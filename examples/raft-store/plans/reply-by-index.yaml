# An isolated leader appends writes. It returns while their clients still wait, and finds other entries in their place.
lanes:
  - {every: 300ms..600ms, for: 1200ms..1600ms, faults: [{fault: partition, shape: isolate-leader}]}
# Without the surge, only two clients wait at that leader, and often neither of them is writing.
steps:
  - {at: 500ms, for: 12s, do: {fault: surge, factor: 1.5}}
