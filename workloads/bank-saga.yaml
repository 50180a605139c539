name: bank-saga
doc: cross-shard transfers as sagas; only the final total is checked
workload: {name: bank, keys: 6}
system: {groups: 3, style: saga}
cluster: {nodes: 3}
load: {clients: 8, rate: 150, time-limit: 15s}
