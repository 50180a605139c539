name: redis-stale-primary
doc: A partitioned primary keeps serving reads after its failover, even with WAIT (documented by Redis)
system: {name: redis, claims: linearizable, settings: {wait: 1}}
cluster: {nodes: 3}
workload: {name: register, mix: {read: 8, write: 1, cas: 0}}
load: {clients: 20, rate: 100, time-limit: 20s}
nemesis: {steps: [{at: 2s, for: 8s, do: {fault: partition, shape: isolate-leader}}]}
