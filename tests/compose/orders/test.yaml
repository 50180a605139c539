workload: set
cluster: {on: docker, compose: compose.yaml}
load: {clients: 4, rate: 10, op-timeout: 2s}
bounds: {settle: 30s}
system:
  name: orders
  claims: eventual
  roles: {db: {}, broker: {}, ledger: {}, worker: {ports: []}, api: {clients: true}}
  add: {post: "/orders/{{ key }}/{{ value }}"}
  read: {get: "/orders/{{ key }}", value: body}
  settled: {get: /backlog, ok: body == 0}
