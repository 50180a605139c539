doc: Kills, pauses and partitions, one after another, with short fault-free intervals. The default.
start-after: 2s
lanes:
  - every: 700ms..1500ms
    for: 800ms..2s
    faults:
      - {fault: kill, target: leader}
      - {fault: kill, target: minority}
      - {fault: pause, target: leader}
      - {fault: pause, target: one}
      - {fault: partition, shape: isolate-leader}
      - {fault: partition, shape: leader-minority}
      - {fault: partition, shape: bridge}
      - {fault: partition, shape: majorities-ring}
      - {fault: partition, shape: one-way}
