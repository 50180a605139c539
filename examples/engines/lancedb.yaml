# Needs `pip install lancedb==0.42.1`.
workload: {name: register, mix: {delete: 1}, model: kv}
load: {clients: 4, rate: 15, time-limit: 20s, op-timeout: 5s}
nemesis:
  steps:
    - {at: 3s, for: 200ms, do: {fault: kill, target: n1}}
system:
  name: lancedb
  embedded: [python3, lancedb_store.py]
  version: [python3, -c, "from importlib.metadata import version; print(version('lancedb'))"]
  operations: [read, write, cas, delete]
  settings:
    maintain: 20 # operations between compactions
