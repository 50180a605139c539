name: hunt-bft-six
doc: the hunt test under Byzantine agreement with six nodes, which split into two halves of 2F + 1
fail-fast: true
cluster: {nodes: 6}
workload: {keys: 4, ops-per-key: 120}
system: {protocol: bft}
load: {rate: 200, time-limit: 15s}
