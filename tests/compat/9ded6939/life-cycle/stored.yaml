name: log-store
doc: ''
workload:
  name: register
  keys: 2
  ops-per-key: 150
  mix:
    read: 9
    write: 1
    cas: 0
  read-mode: default
  preload: 20
system:
  name: log-store
  failover: 10s
  settings:
    compaction: keeps
  vary:
    compaction:
    - keeps
    - rewrites
  ports:
  - main
  faults:
    compact:
      do:
      - touch
      - '{{ node.data }}/compact'
      takes-down: false
  embedded:
  - ./log_store.py
  - '{{ settings.compaction }}'
  operations:
  - read
  - write
cluster:
  on: process
  nodes: 1
load:
  clients: 4
  rate: 60.0
  pace: poisson
  time-limit: 3s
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
  - at: 1s
    for: 100ms
    do:
      fault: compact
      target: one
  - at: 2s
    for: 100ms
    do:
      fault: compact
      target: one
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
