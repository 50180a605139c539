name: hunt-wide
doc: the hunt test over short-lived keys, so that lost writes are not overwritten
fail-fast: true
workload: {keys: 6, ops-per-key: 4}
load: {rate: 200, time-limit: 28s}
