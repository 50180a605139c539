# Needs `pip install ladybug==0.22.0`.
workload: {name: register, mix: {delete: 1}, model: kv}
load: {clients: 4, rate: 40, time-limit: 8s, op-timeout: 5s}
nemesis:
  steps:
    - {at: 3s, for: 200ms, do: {fault: kill, target: n1}}
system:
  name: ladybug
  embedded: [python3, ladybug_store.py]
  version: [python3, -c, "from importlib.metadata import version; print(version('ladybug'))"]
  operations: [read, write, cas, delete]
  settings:
    checkpoint: 2000 # bytes
    strict-replay: false # throw_on_wal_replay_failure, which is true by default
