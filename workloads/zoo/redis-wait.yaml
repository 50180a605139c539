name: redis-wait
doc: A primary that returns just after its failover loses writes that a replica had confirmed (documented by Redis)
system: {name: redis, settings: {wait: 1}}
cluster: {nodes: 3}
workload: {name: set, mix: {read: 0, write: 1}}
load: {rate: 100, time-limit: 12s}
nemesis: {steps: [{at: 2s, for: 2500ms, do: {fault: partition, shape: isolate-leader}}]}
