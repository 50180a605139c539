name: hunt
doc: the register test tuned to find injected bugs; ends at the first violation
fail-fast: true
workload: {keys: 4, ops-per-key: 120}
load: {rate: 300, time-limit: 30s}
