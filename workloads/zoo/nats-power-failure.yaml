name: nats-power-failure
doc: A power failure loses acknowledged writes, which are synced every two minutes (documented by NATS)
system: {name: nats}
cluster: {nodes: 1}
workload: {name: set, mix: {read: 0, write: 1}}
load: {rate: 100, time-limit: 10s}
nemesis: {steps: [{at: 3s, for: 100ms, do: {fault: power-failure, target: all}}]}
