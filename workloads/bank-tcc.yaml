name: bank-tcc
doc: cross-shard transfers with try-confirm-cancel; only the final total is checked
workload: {name: bank, keys: 6}
system: {groups: 3, style: tcc}
cluster: {nodes: 3}
load: {clients: 8, rate: 150, time-limit: 15s}
