name: hunt-eventual-wide
doc: hunt-eventual with five nodes and a replication factor of three
fail-fast: true
workload: {keys: 4, ops-per-key: 120, mix: {read: 5, write: 5, cas: 0}}
system: {protocol: eventual, stamps: ordered, copies: 3}
cluster: {nodes: 5}
load: {rate: 300, time-limit: 30s}
