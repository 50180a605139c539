# Messages to a node are held briefly. It then gets new entries and the read index that covers them at once.
# With further clients, some still start a read while the others wait.
steps:
  - {at: 500ms, for: 12s, do: {fault: surge, factor: 4}}
lanes:
  - every: 200ms..400ms
    for: 150ms..250ms
    faults: [{fault: partition, cut: [n1>n3, n2>n3]}, {fault: partition, cut: [n1>n2, n3>n2]}]
