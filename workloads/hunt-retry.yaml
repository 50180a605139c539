name: hunt-retry
doc: clients that retry commands under the same identity, so that each must be applied once
fail-fast: true
workload: {keys: 4, ops-per-key: 120, mix: {read: 3, write: 2, cas: 5}}
load: {rate: 300, time-limit: 20s, op-timeout: 3s, attempt-timeout: 200ms, retries: 12}
