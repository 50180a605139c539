workload: {name: register}
cluster: {nodes: 1}
load: {clients: 4, rate: 60, time-limit: 2s, op-timeout: 20s, max-wait: 20s}
bounds: {set-up: 1m}
nemesis: none
seed: 1
system:
  name: store
  start: [python3, store.py, "{{ node.main }}"]
  read: {get: "/kv?key={{ key }}", value: body.value}
  write: {put: "/kv?key={{ key }}", json: {value: "{{ value }}"}}
  cas: {put: "/kv?key={{ key }}", json: {expected: "{{ expected }}", value: "{{ new }}"}, swapped: body.written}
