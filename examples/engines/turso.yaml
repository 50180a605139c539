# Needs `pip install pyturso==0.8.4`.
workload: append
load: {clients: 4, rate: 100, time-limit: 8s, op-timeout: 5s}
nemesis:
  steps:
    - {at: 3s, for: 200ms, do: {fault: kill, target: n1}}
system:
  name: turso
  embedded: [python3, turso_store.py]
  version: [python3, -c, "from importlib.metadata import version; print(version('pyturso'))"]
  operations: [txn]
  settings:
    journal: mvcc # or wal
    checkpoint: 20 # transactions
