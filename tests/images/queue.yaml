workload: {name: set, keys: 1}
cluster: {nodes: 1}
load: {clients: 3, rate: 30, op-timeout: 5s, max-wait: 30s}
bounds: {settle: 10s}
system:
  name: queue
  claims: eventual
  tolerates: [kill]
  settings: {mode: correct}
  start: [python3, queue_store.py, "{{ node.main }}", "{{ node.data }}", "{{ settings.mode }}"]
  add: {post: "/{{ key }}/{{ value }}"}
  read: {get: "/{{ key }}", value: body.items}
  settled: {get: /, ok: body.pending == 0}
