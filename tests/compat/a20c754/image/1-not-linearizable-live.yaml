# Lost write (linearizable: not-linearizable) after power-failure at rest (file system: durable-entries).
# This test crashes running nodes at the same call.
name: store-1-live
workload: {name: register, keys: 1, mix: {cas: 0}}
system: {name: store, failover: 1s, embedded: [python3, store.py], operations: [read, write]}
cluster: {nodes: 1}
load: {clients: 2, rate: 10.0, time-limit: 62s}
nemesis:
  steps:
    - {at: 2s, for: 200ms, do: {fault: power-failure, target: all}}
    - {at: 12s, for: 200ms, do: {fault: power-failure, target: all}}
    - {at: 22s, for: 200ms, do: {fault: power-failure, target: all}}
    - {at: 32s, for: 200ms, do: {fault: power-failure, target: all}}
    - {at: 42s, for: 200ms, do: {fault: power-failure, target: all}}
