name: redis-power-failure
doc: A power failure loses the acknowledged writes of the last second (documented by Redis)
system: {name: redis}
cluster: {nodes: 1}
workload: {name: set, mix: {read: 0, write: 1}}
load: {rate: 100, time-limit: 20s}
nemesis:
  repeat-every: 6s
  steps: [{at: 2s, for: 100ms, do: {fault: power-failure, target: all}}]
