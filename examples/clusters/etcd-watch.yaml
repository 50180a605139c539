# Watches that start in the past, beside deletes and compactions. One short program is the client and the checker.
# Before 3.5.16, a watch from a compacted revision silently skips a delete at that revision (etcd#18089).
workload:
  keys: 3
  operations:
    put: {value: unique, weight: 4}
    remove: {value: unique, weight: 3}
    compact: {value: unique}
    watch: {value: 0..3, weight: 3} # How many revisions back it starts.
  check: [python3, etcd_watch.py, check]
cluster: {nodes: 1}
load: {clients: 3, rate: 40, time-limit: 15s, op-timeout: 5s}
nemesis: none
system:
  name: etcd-watch
  ports: [peer, client]
  start:
    - etcd
    - --data-dir={{ node.data }}/etcd
    - --initial-cluster=default=http://{{ node.peer }}
    - --listen-peer-urls=http://{{ node.peer }}
    - --initial-advertise-peer-urls=http://{{ node.peer }}
    - --listen-client-urls=http://{{ node.client }}
    - --advertise-client-urls=http://{{ node.client }}
  version: [etcd, --version]
  ready: {get: /health}
  client: [python3, etcd_watch.py]
