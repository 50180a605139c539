name: convergence
doc: writes, and stale reads at every replica, with partitions and kills; all replicas must converge
workload: {name: convergence, mix: {read: 4, write: 4, cas: 2}}
load: {rate: 300, time-limit: 20s}
objectives: {converge-within: 10s}
nemesis:
  start-after: 2s
  lanes:
    - every: 500ms..1s
      for: 1s..2s
      faults:
        - {fault: partition, shape: isolate-leader}
        - {fault: partition, shape: isolate-one}
        - {fault: partition, shape: halves}
        - {fault: kill, target: leader}
        - {fault: kill, target: minority}
