name: eventual-notes
doc: eventual consistency with write repair (hinted handoff) only
workload: {name: convergence, keys: 200, mix: {read: 4, write: 6, cas: 0}}
system: {protocol: eventual, repair: [write], write-level: one, read-level: one}
cluster: {nodes: 3}
load: {rate: 100, time-limit: 10s}
