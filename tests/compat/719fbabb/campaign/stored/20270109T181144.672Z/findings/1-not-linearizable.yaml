# Lost write (linearizable: not-linearizable) after power-failure at rest (file system: durable-entries).
# This test recovers from the image of that crash.
name: store-1
workload: {name: register, keys: 1, mix: {cas: 0}}
system: {name: store, failover: 1s, embedded: [./store.py], operations: [read, write], version: [echo, '1']}
cluster: {nodes: 1}
load: {clients: 2, rate: 10.0, time-limit: 30s}
nemesis: none
recover-from: 1-image
seed: 3897210223
bounds: {set-up: 5.5s, heal: 5.5s}
