name: hunt-eventual
doc: quorum reads and writes with ordered timestamps (ABD), which are linearizable
fail-fast: true
workload: {keys: 2, ops-per-key: 200, mix: {read: 7, write: 3, cas: 0}}
system: {protocol: eventual, stamps: ordered}
cluster: {nodes: 3}
load: {clients: 20, rate: 500, time-limit: 15s}
