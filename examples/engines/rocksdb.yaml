# Needs `pip install rocksdict==0.3.29`.
workload: {name: register, mix: {delete: 1}, model: kv}
load: {clients: 4, rate: 100, time-limit: 8s, op-timeout: 5s}
nemesis:
  steps:
    - {at: 3s, for: 200ms, do: {fault: kill, target: n1}}
system:
  name: rocksdb
  embedded: [python3, rocksdb_store.py]
  version: [python3, -c, "from importlib.metadata import version; print(version('rocksdict'))"]
  operations: [read, write, cas, delete]
  settings:
    sync: true
    maintain: 30 # operations between flushes or compactions
