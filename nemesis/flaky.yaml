doc: Slow links whose connections are reset, so that messages are lost, and paused leaders.
start-after: 1s
links: {delay: 12ms, jitter: 4ms}
lanes:
  - every: 150ms..350ms
    for: 50ms..250ms
    faults: [{fault: partition, shape: isolate-one, reset: true}]
  - every: 1500ms..2500ms
    for: 900ms..1200ms
    faults: [{fault: pause, target: leader}]
