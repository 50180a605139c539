# Stale read (linearizable: not-linearizable). Reproduced in 5 of 5 runs.
name: register-1
workload: {name: register, mix: {read: 18, write: 1, cas: 1}}
system: {name: paxos-kv, bug: quorum-off-by-one}
cluster: {nodes: 3}
load: {clients: 20, rate: 30.0, time-limit: 1m}
nemesis:
  steps:
    - {at: 1s, for: 950ms, do: {fault: partition, shape: isolate-leader}}
  rounds: {count: 4, vary: 1.5, await-leader: [1.67s]}
