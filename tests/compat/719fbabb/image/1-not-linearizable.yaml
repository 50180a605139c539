# Lost write (linearizable: not-linearizable) after power-failure at rest (file system: durable-entries).
# This test recovers from the image of that crash.
name: store-1
workload: {name: register, keys: 1, mix: {cas: 0}}
system: {name: store, failover: 1s, embedded: [./store.py], operations: [read, write]}
cluster: {nodes: 1}
load: {clients: 2, rate: 10.0, time-limit: 30s}
nemesis: none
recover-from: 1-image
seed: 3897210223
bounds: {set-up: 17.8s, heal: 17.8s}
working-directory: .
