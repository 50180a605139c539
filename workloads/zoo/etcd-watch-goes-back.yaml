name: etcd-watch-goes-back
doc: The watch of a member that has caught up by a snapshot replays old events (etcd#15271, fixed in 3.5.8)
system: {name: etcd, settings: {snapshot-count: 1000}}
cluster: {nodes: 3}
workload: {name: watch, ops-per-key: 1000000, mix: {read: 0, write: 1}}
load: {clients: 24, rate: 1500, time-limit: 85s, op-timeout: 5s}
nemesis: {steps: [{at: 3s, for: 65s, do: {fault: partition, shape: isolate-follower}}]}
