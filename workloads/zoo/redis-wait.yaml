name: redis-wait
doc: A primary that returns during its failover loses writes that a replica had confirmed (documented by Redis)
system: {name: redis, settings: {wait: 1}}
cluster: {nodes: 3}
workload: {name: set, mix: {read: 0, write: 1}}
load: {rate: 100, time-limit: 30s}
nemesis:
  # A partition must end after the failover has begun, and before the other replica follows the new primary.
  # A second attempt can succeed only once the first primary has been demoted.
  steps:
    - {at: 2s, for: 2500ms, do: {fault: partition, shape: isolate-leader}}
    - {at: 20s, for: 2200ms, do: {fault: partition, shape: isolate-leader}}
