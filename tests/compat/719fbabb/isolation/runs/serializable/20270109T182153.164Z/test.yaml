name: serializable
doc: ''
workload:
  name: append
  keys: 5
  ops-per-key: 16
  mix:
    read: 4
    write: 3
    cas: 3
  read-mode: default
system:
  name: sql
  claims: serializable
  failover: 10s
  settings:
    database: postgres
    isolation: serializable
    reads: primary
    tls: false
    user: postgres
  ports:
  - main
  at:
  - 127.0.0.1:25439
  sql:
    dialect: postgres
cluster:
  on: process
  nodes: 1
load:
  clients: 10
  rate: 0.0
  pace: poisson
  time-limit: 100ms
  op-timeout: 2s
  attempt-timeout: 1s
  retries: 0
  sessions: true
  max-wait: 5s
nemesis:
  doc: No faults.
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
  steps: []
  repeat-every: 0s
  one-at-a-time: false
fail-fast: false
seed: 2571667257
bounds:
  set-up: 30s
  heal: 30s
  final-reads: 30s
  stand-still: 10s
  check: 2m
  check-memory-mb: 4096
  store-mb: 16384
working-directory: .
