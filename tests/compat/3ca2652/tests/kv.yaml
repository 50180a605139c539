name: kv
cluster: {nodes: 3}
load: {rate: 100, time-limit: 15s}
nemesis: partition
system:
  name: kv
  start: [python3, examples/kv.py, "{{ node.main }}", "{{ nodes[0].main }}", "{{ nodes[1].main }}", "{{ nodes[2].main }}"]
  ready: {get: /status}
  leader: {get: /status, claims: body.leads}
  read: {get: "/kv/{{ key }}", value: body.value}
  write: {post: "/kv/{{ key }}", json: {value: "{{ value }}"}}
  cas:
    post: "/kv/{{ key }}"
    json: {expected: "{{ expected }}", value: "{{ new }}"}
    ok: status in [200, 409]
    swapped: status == 200
    found: body.found
