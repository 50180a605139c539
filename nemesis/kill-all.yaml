doc: Kill -9 of a majority or of all nodes at once. State that was not on disk is lost.
start-after: 1s
lanes:
  - every: 800ms..1300ms
    for: 50ms..200ms
    faults:
      - {fault: kill, target: all}
      - {fault: kill, target: majority}
