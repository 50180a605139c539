name: hunt-twin
doc: the leader runs twice under one identity; only Byzantine fault tolerance survives this
fail-fast: true
workload: {keys: 4, ops-per-key: 200}
load: {rate: 200, time-limit: 12s}
nemesis:
  start-after: 1s
  lanes:
    - {every: 1s..2s, for: 4s..5s, faults: [{fault: twin, target: leader}]}
