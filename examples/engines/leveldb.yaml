# Needs `pip install plyvel==1.5.1`, whose wheels for Linux contain LevelDB 1.22.
workload: {name: register, mix: {delete: 1}, model: kv}
load: {clients: 4, rate: 100, time-limit: 8s, op-timeout: 5s}
nemesis:
  steps:
    - {at: 3s, for: 200ms, do: {fault: kill, target: n1}}
system:
  name: leveldb
  embedded: [python3, leveldb_store.py]
  version: [python3, -c, "import plyvel; print(plyvel.__leveldb_version__)"]
  operations: [read, write, cas, delete]
  settings:
    maintain: 100 # operations between compactions
    paranoid-checks: false # LevelDB's default
