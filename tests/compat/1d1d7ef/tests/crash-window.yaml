name: crash-window
doc: A store that overwrites its checkpoint in place. --set fixed=true renames a new file instead.
cluster: {nodes: 1}
load: {clients: 4, rate: 60, time-limit: 20s}
nemesis: crash-points
system:
  name: crash-window
  settings: {fixed: false}
  failover: 1s
  start: [python3, service.py, "{{ node.main }}", "{{ node.data }}", "{{ 'true' if settings.fixed else 'false' }}"]
  ready: {get: /status}
  read: {get: "/kv/{{ key }}", value: body.value}
  write: {put: "/kv/{{ key }}", json: {value: "{{ value }}"}}
  cas:
    put: "/kv/{{ key }}"
    json: {expected: "{{ expected }}", value: "{{ new }}"}
    ok: status in [200, 409]
    swapped: status == 200
    found: body.value
