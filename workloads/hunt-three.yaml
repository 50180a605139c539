name: hunt-three
doc: the hunt test with three nodes, where two are a majority
fail-fast: true
cluster: {nodes: 3}
workload: {keys: 4, ops-per-key: 120}
load: {rate: 300, time-limit: 30s}
