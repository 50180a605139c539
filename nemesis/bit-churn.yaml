doc: A synced bit of one node's data is flipped during leader changes. A node that starts anyway has lost its Paxos promises.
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
  - {at: 5s, for: 3s, do: {fault: bit-flip, target: one}}
