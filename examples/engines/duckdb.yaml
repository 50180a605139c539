# Needs `pip install duckdb==2.0.1`.
workload: append
load: {clients: 4, rate: 30, time-limit: 8s, op-timeout: 5s}
nemesis:
  steps:
    - {at: 3s, for: 200ms, do: {fault: kill, target: n1}}
system:
  name: duckdb
  embedded: [python3, duckdb_store.py]
  version: [python3, -c, "from importlib.metadata import version; print(version('duckdb'))"]
  operations: [txn]
  claims: strong-snapshot-isolation
  settings:
    checkpoint: 4KB
    rewrite: false # whether some appends delete the row and insert it again
