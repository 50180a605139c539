name: nats-isolated-leader
doc: The leader of a stream keeps serving reads for seconds after it is partitioned
system: {name: nats, claims: linearizable}
cluster: {nodes: 3}
workload: {name: register, ops-per-key: 60, mix: {read: 4, write: 3, cas: 0}}
load: {rate: 50, time-limit: 80s}
nemesis:
  steps:
    - {at: 3s, for: 12s, do: {fault: partition, shape: isolate-leader}}
    - {at: 28s, for: 12s, do: {fault: partition, shape: isolate-leader}}
    - {at: 53s, for: 12s, do: {fault: partition, shape: isolate-leader}}
