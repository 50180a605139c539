name: store
workload: {name: register, keys: 1, mix: {cas: 0}}
system: {name: store, failover: 1s, embedded: [./store.py], operations: [read, write], version: [echo, "1"]}
load: {clients: 2, rate: 10}
