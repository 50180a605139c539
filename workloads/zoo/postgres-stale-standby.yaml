name: postgres-stale-standby
doc: A standby serves stale reads, without any fault
system: {name: postgres, settings: {reads: local}}
cluster: {nodes: 3}
load: {rate: 300, time-limit: 8s}
nemesis: none
