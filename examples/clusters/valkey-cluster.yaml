# Three shards with one replica each. Replication is asynchronous, so a failover may lose acknowledged writes.
# With `wait: 1`, an operation succeeds only once the replica has on disk what it wrote or read.
workload: set
cluster: {nodes: 6}
load: {rate: 100}
system:
  name: valkey-cluster
  settings: {wait: 0}
  ports: [bus, main]
  start: [valkey-server, --bind, "{{ node.main|host }}", --port, "{{ node.main|port }}", --dir, "{{ node.data }}",
    --cluster-enabled, "yes", --cluster-port, "{{ node.bus|port }}", --cluster-node-timeout, "1500",
    --appendonly, "yes", --appendfsync, always, --repl-diskless-sync-delay, "0", --repl-ping-replica-period, "1"]
  version: [valkey-server, --version]
  init: [valkey-cli, --cluster, create, "{{ nodes|map(attribute='main') }}", --cluster-replicas, "1", --cluster-yes]
  failover: 4s
  client: [python3, -S, valkey_client.py]
  operations: [add, read]
  ready: client
