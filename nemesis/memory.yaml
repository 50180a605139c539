doc: Limits a node to little more memory than it needs to start. Needs containers, and a load that raises memory use.
start-after: 4s
lanes:
  - every: 500ms..1s
    for: 5s..8s
    faults:
      - {fault: memory-limit, target: one, limit: {memory-mb: 6}}
