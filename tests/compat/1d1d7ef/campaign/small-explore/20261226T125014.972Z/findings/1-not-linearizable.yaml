# Stale read (linearizable: not-linearizable). Reproduced in 4 of 5 runs.
name: small-1
workload: {name: register}
system: {name: paxos-kv, bug: follower-reads}
cluster: {on: sim, nodes: 3}
load: {clients: 3, rate: 20.0, time-limit: 5s}
nemesis: none
seed: 10012
