name: declared
doc: ''
workload:
  name: declared
  keys: 2
  ops-per-key: 150
  mix:
    read: 4
    write: 3
    cas: 3
  read-mode: default
  operations:
    cas:
      weight: 1
      value:
      - earlier
      - unique
      returns: state == value[0]
      next: value[1] if state == value[0] else state
    read:
      weight: 1
      returns: state
    write:
      weight: 1
      value: unique
      next: value
system:
  name: paxos-kv
  interface: grpc
  protocol: multi-paxos
  fsync: group
  heartbeat: 50ms
  lease: 600ms
  election: 150ms..400ms
  snapshot-every: 100000
  keep: 10000
cluster:
  on: process
  nodes: 3
load:
  clients: 4
  rate: 40.0
  pace: poisson
  time-limit: 2s
  op-timeout: 1s
  attempt-timeout: 1s
  retries: 0
  sessions: true
  max-wait: 5s
nemesis:
  doc: ''
  start-after: 0s
  links:
    delay: 0s
    jitter: 0s
    reset-probability: 0.0
    bytes-per-second: 0
    loss: 0.0
    duplicate: 0.0
    reorder: 0.0
    corrupt: 0.0
  lanes: []
  steps:
  - at: 300ms
    for: 300ms
    do:
      fault: kill
      target: follower
  repeat-every: 0s
  one-at-a-time: false
fail-fast: false
seed: 1
bounds:
  set-up: 30s
  heal: 30s
  final-reads: 30s
  stand-still: 10s
  check: 2m
  check-memory-mb: 4096
  store-mb: 16384
