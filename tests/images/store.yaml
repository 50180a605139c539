workload: {name: register, mix: {cas: 0}}
cluster: {nodes: 1}
load: {clients: 3, rate: 30, op-timeout: 5s, max-wait: 30s}
system:
  name: store
  settings: {mode: correct}
  failover: 1s
  start: [python3, store.py, "{{ node.main }}", "{{ node.data }}", "{{ settings.mode }}"]
  read: {get: "/{{ key }}", value: body.value}
  write: {put: "/{{ key }}", json: {value: "{{ value }}"}}
