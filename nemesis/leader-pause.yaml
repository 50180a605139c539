doc: The leader is paused repeatedly, with commands in flight.
start-after: 1s
lanes:
  - every: 500ms..1s
    for: 900ms..1600ms
    faults:
      - {fault: pause, target: leader, weight: 2}
      - {fault: partition, shape: leader-mute}
