# Transactions that append to lists and read them. `tribunal list` has the other workloads.
workload: append
load: {clients: 4, rate: 100, time-limit: 8s}

nemesis:
  # Or a random plan, such as `nemesis: [kill, pause]`; `tribunal list` has them all.
  steps:
    - {at: 3s, for: 500ms, do: {fault: kill, target: n1}}

system:
  name: sqlite
  shares-nothing: true # explore runs several nodes at once; delete this if your program fixes a port or a path
  # The node. It keeps its files in $TRIBUNAL_DATA, and gets each operation as a line of JSON.
  embedded: [python3, sqlite_store.py]
  operations: [txn]
  version: [python3, -c, "import sqlite3; print(sqlite3.sqlite_version)"]
  # The program is told these. Change one with `--set journal=delete`.
  settings:
    journal: wal
    synchronous: full
    checkpoint: 20 # pages; small, so that a short run has many checkpoints
