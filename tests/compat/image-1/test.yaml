# Lost write (linearizable: not-linearizable) after power-failure at rest (file system: durable-entries).
# This test recovers from the image of that crash.
name: store-1
workload: {name: register, keys: 1, mix: {cas: 0}}
system:
  name: store
  failover: 1s
  settings: {mode: no-sync}
  start: [python3, store.py, "{{ node.main }}", "{{ node.data }}", "{{ settings.mode }}"]
  read: {get: "/{{ key }}", value: body.value}
  write: {put: "/{{ key }}", json: {value: "{{ value }}"}}
cluster: {nodes: 1}
load: {clients: 3, rate: 4.0, time-limit: 30s, op-timeout: 5s, max-wait: 30s}
nemesis: none
recover-from: 1-image
seed: 3897210223
bounds: {set-up: 6.9s, heal: 6.9s, final-reads: 6.9s}
