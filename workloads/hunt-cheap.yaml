name: hunt-cheap
doc: the hunt test under Cheap Paxos
fail-fast: true
cluster: {nodes: 3}
workload: {keys: 4, ops-per-key: 120}
system: {protocol: cheap-paxos}
load: {rate: 300, time-limit: 30s}
