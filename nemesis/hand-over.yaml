doc: The leader is stopped with SIGTERM and transfers leadership, sometimes while partitioned; it restarts soon.
start-after: 1s
lanes:
  - every: 500ms..1s
    for: 200ms..600ms
    faults:
      - {fault: stop, target: leader, weight: 3}
      - {fault: stop, target: one}
  - every: 300ms..900ms
    for: 200ms..700ms
    faults:
      - {fault: partition, shape: leader-deaf}
