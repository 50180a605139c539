doc: CPU limits. Needs containers.
start-after: 1s
lanes:
  - every: 500ms..1s
    for: 1500ms..2500ms
    faults:
      - {fault: cpu-limit, target: one, limit: {cpus: 0.05}}
      - {fault: cpu-limit, target: leader, limit: {cpus: 0.1}}
