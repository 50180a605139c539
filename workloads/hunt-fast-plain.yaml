name: hunt-fast-plain
doc: the hunt test under Fast Paxos with clients that have no sessions, so that a command must not be chosen twice
fail-fast: true
workload: {keys: 4, ops-per-key: 120}
system: {protocol: fast-paxos}
load: {rate: 200, time-limit: 30s, sessions: false}
