# Three shards with one replica each. Replication is asynchronous, so a failover may lose acknowledged writes.
# With `wait: 1`, an operation succeeds only once the replica has on disk what it wrote or read.
workload: {name: set, preload: 500}
cluster: {nodes: 6}
load: {rate: 100}
system:
  name: valkey-cluster
  settings: {wait: 0, backlog: 10mb, rewrite_size: 64mb, dual_channel: "no"}
  vary: {backlog: [16kb], rewrite_size: [8kb], dual_channel: ["no", "yes"]}
  ports: [bus, main]
  start: [valkey-server, --bind, "{{ node.main|host }}", --port, "{{ node.main|port }}", --dir, "{{ node.data }}",
    --cluster-enabled, "yes", --cluster-port, "{{ node.bus|port }}", --cluster-node-timeout, "1500",
    --appendonly, "yes", --appendfsync, always, --repl-diskless-sync-delay, "0", --repl-ping-replica-period, "1",
    --repl-backlog-size, "{{ settings.backlog }}", --auto-aof-rewrite-min-size, "{{ settings.rewrite_size }}",
    --dual-channel-replication-enabled, "{{ settings.dual_channel }}"]
  version: [valkey-server, --version]
  init: [valkey-cli, --cluster, create, "{{ nodes|map(attribute='main') }}", --cluster-replicas, "1", --cluster-yes]
  failover: 4s
  faults:
    compact: {do: [valkey-cli, -e, -u, "valkey://{{ node.main }}", bgrewriteaof], takes-down: false}
    snapshot: {do: [valkey-cli, -e, -u, "valkey://{{ node.main }}", bgsave], takes-down: false}
    transfer-leader: {do: [valkey-cli, -e, -u, "valkey://{{ node.main }}", cluster, failover], takes-down: false}
  client: [python3, -S, valkey_client.py]
  operations: [add, read]
  ready: client
