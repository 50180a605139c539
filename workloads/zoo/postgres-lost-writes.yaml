name: postgres-lost-writes
doc: Asynchronously replicated writes are lost when a standby is promoted
system: {name: postgres}
cluster: {nodes: 3}
workload: {name: set, mix: {read: 0, write: 1}}
load: {rate: 200, time-limit: 21s}
# The control commits nothing once a standby is cut off, so it needs the time before that to get a verdict.
nemesis:
  steps:
    - {at: 8s, for: 10s, do: {fault: partition, shape: isolate-leader}}
    - {at: 13s, for: 4s, do: {fault: promote, target: follower}}
