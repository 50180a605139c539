name: eventual-reads
doc: eventual consistency with read repair only
workload: {name: convergence, keys: 200, mix: {read: 4, write: 6, cas: 0}}
system: {protocol: eventual, repair: [read], write-level: one, read-level: one}
cluster: {nodes: 3}
load: {rate: 100, time-limit: 10s}
