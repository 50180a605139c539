doc: The test of jobs.yaml, on the services of compose.yaml. --set bug=early-ack, dual-write or blind-retry.
workload: set
cluster: {on: docker, compose: compose.yaml, set-up: [migrate]}
system:
  name: jobs
  claims: eventual
  settings: {bug: none}
  env: {BUG: "{{ settings.bug }}"}
  roles: {db: {}, broker: {}, payments: {}, relay: {ports: []}, worker: {ports: []}, api: {clients: true}}
  add: {post: "/customers/{{ key }}/orders", json: {item: "{{ value }}"}, ok: status == 202}
  read: {get: "/customers/{{ key }}/charges", value: body.items}
  settled: {get: /backlog, ok: body.pending == 0}
load: {clients: 4, rate: 10, op-timeout: 2s}
# How long a missing charge is awaited. It must exceed the time after which a job is delivered again.
bounds: {settle: 15s}
nemesis: message-points
