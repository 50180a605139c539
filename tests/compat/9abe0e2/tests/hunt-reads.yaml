name: hunt-reads
doc: mostly reads, and a long lease, so that two leaders at once would be seen
fail-fast: true
workload: {keys: 3, ops-per-key: 200, mix: {read: 18, write: 1, cas: 1}}
cluster: {lease: 1500ms}
load: {clients: 20, rate: 500, time-limit: 20s, op-timeout: 700ms}
