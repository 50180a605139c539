doc: Kill -9 at the file system calls of one node at a time, also during its recovery.
start-after: 1s
lanes:
  - every: 0s
    for: 200ms..500ms
    faults:
      - {fault: kill, target: one, when: crash-point}
