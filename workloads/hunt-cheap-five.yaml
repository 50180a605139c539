name: hunt-cheap-five
doc: the hunt test under Cheap Paxos, with three main members and two auxiliary ones
fail-fast: true
workload: {keys: 4, ops-per-key: 120}
system: {protocol: cheap-paxos}
load: {rate: 300, time-limit: 30s}
