# Needs `pip install tantivy==0.27.0`.
workload: {name: set, keys: 1}
load: {clients: 2, rate: 20, time-limit: 8s, op-timeout: 5s}
nemesis:
  steps:
    - {at: 3s, for: 200ms, do: {fault: kill, target: n1}}
system:
  name: tantivy
  embedded: [python3, tantivy_store.py]
  version: [python3, -c, "import tantivy; print(tantivy.__version__)"]
  operations: [add, read]
  settings:
    exit-on-error: false # whether a failed commit ends the program, so that its writer is not used again
