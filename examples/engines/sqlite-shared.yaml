# Needs only Python.
doc: Three processes open one SQLite database.
workload: append
cluster: {nodes: 3}
load: {clients: 6, rate: 100, time-limit: 10s}
nemesis:
  steps:
    - {at: 2s, for: 500ms, do: {fault: kill, target: n2, when: {call: sync}}}
    - {at: 6s, for: 500ms, do: {fault: pause, target: n3}}
system:
  name: sqlite
  embedded: [python3, sqlite_store.py]
  shared-directory: true
  operations: [txn]
  version: [python3, -c, "import sqlite3; print(sqlite3.sqlite_version)"]
  settings: {journal: wal, synchronous: full, checkpoint: 20}
