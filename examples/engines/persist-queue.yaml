# Needs `pip install persist-queue==1.1.0`.
workload: {name: queue, keys: 1}
load: {clients: 2, rate: 60, time-limit: 8s, op-timeout: 5s}
nemesis:
  steps:
    - {at: 3s, for: 200ms, do: {fault: kill, target: n1}}
system:
  name: persist-queue
  embedded: [python3, persist_queue_store.py]
  version: [python3, -c, "import persistqueue; print(persistqueue.__version__)"]
  operations: [enqueue, dequeue]
  tolerates: [kill, disk-full] # It promises to survive crashes of the process, but not power failures.
  settings:
    storage: file # or sqlite
