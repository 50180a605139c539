# Stale read (linearizable: not-linearizable). Reproduced in 5 of 5 runs.
name: register-1
workload: {name: register}
system: {name: paxos-kv, bug: follower-reads}
cluster: {on: sim, nodes: 2}
load: {rate: 20.0, time-limit: 30s}
nemesis: none
seed: 10012
