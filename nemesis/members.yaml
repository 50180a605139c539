doc: Nodes leave the cluster and join again, while others are cut off, killed and paused. For paxos-kv and etcd.
start-after: 1s
lanes:
  - every: 200ms..800ms
    for: 200ms..1500ms
    faults:
      - {fault: remove-member, target: leader, weight: 2}
      - {fault: remove-member, target: one}
      - {fault: remove-member, target: minority, weight: 2}
  - every: 300ms..900ms
    for: 200ms..1500ms
    faults:
      - {fault: partition, shape: isolate-leader}
      - {fault: partition, shape: leader-minority}
      - {fault: partition, shape: halves}
      - {fault: kill, target: one}
      - {fault: pause, target: leader}
