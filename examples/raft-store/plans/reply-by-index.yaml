# An isolated leader appends writes. It returns while their clients still wait, and finds other entries in their place.
lanes:
  - {every: 1s..1500ms, for: 1200ms..1600ms, faults: [{fault: partition, shape: isolate-leader}]}
