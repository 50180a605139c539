name: redis-dirty-read
doc: Reads see writes that WAIT has not confirmed and that a failover then discards (documented by Redis)
system: {name: redis, settings: {wait: 2, appendfsync: always}}
cluster: {nodes: 3}
workload: {name: set}
load: {rate: 100, time-limit: 30s}
nemesis: {steps: [{at: 2s, for: 5s, do: {fault: partition, shape: isolate-leader}}]}
