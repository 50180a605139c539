# The adapter takes the place of `system`.
workload: {name: register, mix: {delete: 1}, preload: 200}
cluster: {nodes: 3}
load: {clients: 6, rate: 100, op-timeout: 3s}
