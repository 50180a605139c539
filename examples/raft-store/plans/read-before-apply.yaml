# Messages to a node are held briefly. It then gets new entries and the read index that covers them at once.
lanes:
  - every: 200ms..400ms
    for: 150ms..250ms
    faults: [{fault: partition, cut: [n1>n3, n2>n3]}, {fault: partition, cut: [n1>n2, n3>n2]}]
