doc: The leader is killed repeatedly, each time after a new one has settled, and followers fall behind meanwhile.
start-after: 1s
links: {delay: 4ms, jitter: 2ms}
lanes:
  - every: 900ms..1400ms
    for: 300ms..600ms
    faults:
      - {fault: kill, target: leader, weight: 5}
      - {fault: partition, shape: isolate-leader}
  - every: 500ms..1200ms
    for: 300ms..700ms
    faults:
      - {fault: pause, target: follower}
      - {fault: partition, shape: isolate-one}
