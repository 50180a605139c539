# Needs `pip install slatedb==0.17.0`.
workload: {name: register, mix: {delete: 1}, model: kv}
load: {clients: 4, rate: 40, time-limit: 8s, op-timeout: 5s}
nemesis:
  steps:
    - {at: 3s, for: 200ms, do: {fault: kill, target: n1}}
system:
  name: slatedb
  embedded: [python3, slatedb_store.py]
  version: [python3, -c, "from importlib.metadata import version; print(version('slatedb'))"]
  operations: [read, write, cas, delete]
  settings:
    table-size: 512 # bytes
