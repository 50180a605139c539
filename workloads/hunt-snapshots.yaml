name: hunt-snapshots
doc: the hunt test with snapshots every few entries, short logs, and clients that retry commands
fail-fast: true
workload: {keys: 4, ops-per-key: 120, mix: {read: 3, write: 2, cas: 5}}
cluster: {nodes: 3}
system: {snapshot-every: 40, keep: 5}
load: {rate: 300, time-limit: 30s, op-timeout: 3s, attempt-timeout: 200ms, retries: 12}
