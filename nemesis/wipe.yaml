doc: One node loses its disk under load, while others are cut off and killed. It should recover its Paxos promises before it votes.
start-after: 1s
lanes:
  - every: 300ms..900ms
    for: 300ms..1200ms
    faults:
      - {fault: partition, shape: isolate-leader}
      - {fault: partition, shape: leader-minority}
      - {fault: partition, shape: halves}
      - {fault: kill, target: leader}
steps:
  - {at: 5s, for: 2s, do: {fault: wipe, target: one}}
