name: hunt-index
doc: mostly read-index reads, to reveal a deposed leader that still serves them
fail-fast: true
workload: {read-mode: read-index, keys: 3, ops-per-key: 200, mix: {read: 18, write: 1, cas: 1}}
load: {clients: 20, rate: 500, time-limit: 20s, op-timeout: 700ms}
