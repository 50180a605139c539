name: hunt-fast
doc: the hunt test under Fast Paxos
fail-fast: true
workload: {keys: 4, ops-per-key: 120}
system: {protocol: fast-paxos}
load: {rate: 200, time-limit: 30s}
