doc: Disk errors and kills. A node must not acknowledge writes after its disk has failed.
start-after: 1s
lanes:
  - every: 300ms..900ms
    for: 200ms..900ms
    faults:
      - {fault: disk-error, target: minority}
      - {fault: disk-error, target: leader}
  - every: 800ms..1600ms
    for: 50ms..300ms
    faults:
      - {fault: kill, target: leader}
      - {fault: kill, target: majority}
