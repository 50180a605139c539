doc: Slow and uneven links, so that proposers collide, and occasional pauses.
start-after: 1s
links: {delay: 2ms, jitter: 8ms}
lanes:
  - every: 1s..2s
    for: 600ms..1s
    faults: [{fault: pause, target: one}]
