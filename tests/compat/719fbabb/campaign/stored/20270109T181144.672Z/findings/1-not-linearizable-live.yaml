# Lost write (linearizable: not-linearizable) after power-failure at rest (file system: durable-entries).
# This test crashes running nodes at the same call.
name: store-1-live
workload: {name: register, keys: 1, mix: {cas: 0}}
system: {name: store, failover: 1s, embedded: [./store.py], operations: [read, write], version: [echo, '1']}
cluster: {nodes: 1}
load: {clients: 2, rate: 10.0, time-limit: 20s}
nemesis:
  steps:
    - {at: 2s, for: 200ms, do: {fault: power-failure, target: all}}
    - {at: 5s, for: 200ms, do: {fault: power-failure, target: all}}
    - {at: 8s, for: 200ms, do: {fault: power-failure, target: all}}
    - {at: 11s, for: 200ms, do: {fault: power-failure, target: all}}
    - {at: 14s, for: 200ms, do: {fault: power-failure, target: all}}
