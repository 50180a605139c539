workload: {name: set}
cluster: {nodes: 2}
load: {rate: 20, clients: 2, time-limit: 6s, op-timeout: 5s, max-wait: 30s}
nemesis: none
system:
  name: aging-store
  settings: {bug: none, keep: 100000}
  vary: {keep: [10]}
  failover: 2s
  tolerates: [kill, partition, wipe, compact]
  start: [python3, -S, aging_store.py, "{{ node.main }}", "{{ nodes[0].main }}", "{{ node.data }}", "{{ settings.bug }}",
    "{{ settings.keep }}"]
  add: {get: "/add/{{ key }}/{{ value }}"}
  read: {get: "/read/{{ key }}", value: body}
  agreement: {get: /state, position: body.applied, digest: body.entries}
  faults:
    compact: {do: [curl, -fsS, --noproxy, "*", "http://{{ node.main }}/compact"], takes-down: false}
