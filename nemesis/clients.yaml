doc: Partitions between clients and nodes, two-way and one-way, and cuts of named links.
start-after: 1s
lanes:
  - every: 500ms..1s
    for: 1200ms..2s
    faults:
      - {fault: partition, shape: clients, target: leader}
      - {fault: partition, shape: clients-mute, target: minority}
      - {fault: partition, shape: clients-deaf, target: leader}
      - {fault: partition, shape: clients, target: one, reset: true}
      - {fault: partition, cut: [n1>n2, n2>n3, n3>n1]}
      - {fault: partition, groups: [[clients, n1], [n2]]}
