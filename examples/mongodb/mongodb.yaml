# With `w: 1`, a primary that is cut off acknowledges writes that are later rolled back.
workload: {name: set, keys: 2, ops-per-key: 5000}
cluster: {nodes: 3}
load: {clients: 4, rate: 30, time-limit: 30s, op-timeout: 20s}
nemesis:
  steps:
    - {at: 5s, for: 8s, do: {fault: partition, shape: isolate-leader}}
bounds: {set-up: 60s}
system:
  name: mongodb
  settings: {w: 1, read: local}
  start: [mongod, --replSet, rs, --bind_ip, "{{ node.main|host }}", --port, "{{ node.main|port }}",
    --dbpath, "{{ node.data }}", --nounixsocket, --wiredTigerCacheSizeGB, "0.25"]
  version: [mongod, --version]
  client: [python3, mongodb_client.py, "{{ nodes|map(attribute='main') }}"]
  operations: [add, read]
  init: client
  ready: client
  leader: client
