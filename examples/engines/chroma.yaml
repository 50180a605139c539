# Needs `pip install chromadb==1.5.9`.
workload: {name: register, mix: {delete: 1}, model: kv}
load: {clients: 4, rate: 20, time-limit: 20s, op-timeout: 5s}
nemesis:
  steps:
    - {at: 3s, for: 200ms, do: {fault: kill, target: n1}}
system:
  name: chroma
  embedded: [python3, chroma_store.py]
  version: [python3, -c, "from importlib.metadata import version; print(version('chromadb'))"]
  operations: [read, write, cas, delete]
  settings:
    sync-threshold: 10 # writes between saves of the vector index
