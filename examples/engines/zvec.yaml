# Needs `pip install zvec==0.8.0`.
workload: {name: register, mix: {cas: 0}}
load: {clients: 4, rate: 60, time-limit: 8s, op-timeout: 5s}
nemesis:
  steps:
    - {at: 3s, for: 200ms, do: {fault: kill, target: n1}}
system:
  name: zvec
  embedded: [python3, zvec_store.py]
  version: [python3, -c, "from importlib.metadata import version; print(version('zvec'))"]
  operations: [read, write, delete]
  settings:
    maintain: 40 # operations between calls of flush or optimize
    threads: 1
