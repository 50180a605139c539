name: redis-quick-restart
doc: A primary that restarts during its failover stays one for seconds, and loses what it acknowledges (documented by Redis)
system: {name: redis}
cluster: {nodes: 3}
workload: {name: set, mix: {read: 0, write: 1}}
load: {rate: 100, time-limit: 10s}
nemesis: {steps: [{at: 2s, for: 1500ms, do: {fault: kill, target: leader}}]}
