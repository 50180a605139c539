doc: Packet loss and bandwidth limits.
start-after: 1s
lanes:
  - every: 300ms..800ms
    for: 1s..2s
    faults:
      - {fault: loss, target: one, link: {loss: 0.3}}
      - {fault: loss, target: all, link: {loss: 0.05}}
      - {fault: slow, target: one, link: {bytes-per-second: 50000}}
