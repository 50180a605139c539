name: eventual-digests
doc: eventual consistency with anti-entropy only
workload: {name: convergence, keys: 200, mix: {read: 4, write: 6, cas: 0}}
system: {protocol: eventual, repair: [sync], write-level: one, read-level: one}
cluster: {nodes: 3}
load: {rate: 100, time-limit: 10s}
