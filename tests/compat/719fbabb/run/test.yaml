name: register
doc: read, write, compare-and-set over a few hot keys of the bundled cluster, with kills, pauses and partitions
workload:
  name: register
  keys: 5
  ops-per-key: 150
  mix:
    read: 4
    write: 3
    cas: 3
  read-mode: default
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
  on: sim
  nodes: 3
load:
  clients: 10
  rate: 15.0
  pace: poisson
  time-limit: 6s
  op-timeout: 1s
  attempt-timeout: 1s
  retries: 0
  sessions: true
  max-wait: 5s
nemesis:
  doc: Kill -9 and restart, of one node, the leader or a minority.
  start-after: 2s
  links:
    delay: 0s
    jitter: 0s
    reset-probability: 0.0
    bytes-per-second: 0
    loss: 0.0
    duplicate: 0.0
    reorder: 0.0
    corrupt: 0.0
  lanes:
  - every: 500ms..1.5s
    for: 300ms..1.5s
    faults:
    - fault: kill
      target: leader
      weight: 2
    - fault: kill
      target: one
    - fault: kill
      target: minority
  steps: []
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
