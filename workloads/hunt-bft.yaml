name: hunt-bft
doc: the hunt test under Byzantine agreement
fail-fast: true
cluster: {nodes: 4}
workload: {keys: 4, ops-per-key: 120}
system: {protocol: bft}
load: {rate: 200, time-limit: 15s}
