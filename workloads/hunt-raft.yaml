name: hunt-raft
doc: the hunt test under Raft
fail-fast: true
workload: {keys: 4, ops-per-key: 120}
system: {protocol: raft}
load: {rate: 300, time-limit: 30s}
