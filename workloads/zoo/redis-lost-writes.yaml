name: redis-lost-writes
doc: A partitioned primary keeps acknowledging writes, and loses them when it rejoins
system: {name: redis}
cluster: {nodes: 3}
workload: {name: set, mix: {read: 0, write: 1}}
load: {rate: 200, time-limit: 18s}
nemesis: {steps: [{at: 3s, for: 10s, do: {fault: partition, shape: isolate-leader}}]}
