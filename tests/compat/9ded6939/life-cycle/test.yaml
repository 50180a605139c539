name: log-store
workload: {name: register, keys: 2, mix: {read: 9, write: 1, cas: 0}, preload: 20}
load: {clients: 4, rate: 60, time-limit: 3s}
nemesis: {steps: [{at: 1s, for: 100ms, do: {fault: compact}}, {at: 2s, for: 100ms, do: {fault: compact}}]}
system:
  name: log-store
  embedded: [./log_store.py, "{{ settings.compaction }}"]
  operations: [read, write]
  settings: {compaction: keeps}
  vary: {compaction: [keeps, rewrites]}
  faults:
    compact: {do: [touch, "{{ node.data }}/compact"], takes-down: false}
