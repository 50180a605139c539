name: hunt-groups
doc: strictly serializable transactions over three shards
fail-fast: true
workload: {name: append, keys: 6, ops-per-key: 60}
system: {groups: 3}
cluster: {nodes: 3}
load: {clients: 8, rate: 150, time-limit: 15s}
