name: convergence-wide
doc: the convergence test over keys that are written once or twice, so that missed writes are not overwritten
workload: {name: convergence, keys: 400, mix: {read: 1, write: 1, cas: 0}}
load: {rate: 200, time-limit: 20s}
nemesis: flaky
