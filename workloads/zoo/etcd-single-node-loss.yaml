name: etcd-single-node-loss
doc: A sole member acknowledges a write before it is in the WAL (etcd#14370, fixed in 3.4.21 and 3.5.5)
system: {name: etcd}
cluster: {nodes: 1}
workload: {name: set, mix: {read: 0, write: 1}}
load: {rate: 50, time-limit: 25s}
nemesis:
  repeat-every: 5s
  steps: [{at: 1s, for: 100ms, do: {fault: kill, target: n1, when: {call: write, file: "*.wal"}}}]
