workload: set
load: {clients: 2, rate: 20, op-timeout: 5s}
system:
  name: pair
  settings: {reaction: none}
  failover: 1s
  roles:
    store: {clients: true, start: [python3, pair.py, store, "{{ node.main }}", "{{ node.data }}/log"]}
    monitor: {ports: [], start: [python3, pair.py, monitor, "{{ roles.store[0].main }}", "{{ settings.reaction }}"]}
  add: {post: "/{{ key }}/{{ value }}"}
  read: {get: "/{{ key }}", value: body}
