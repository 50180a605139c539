name: raft-store
doc: A key-value store on the crate raft. README.md lists the values of --set bug=.
workload: {name: register, mix: {delete: 1}, preload: 200}
cluster: {nodes: 3}
load: {clients: 6, rate: 100, op-timeout: 3s}
system:
  name: raft-store
  ports: [peer, main]
  settings: {bug: none, snapshot_every: 10000}
  vary: {snapshot_every: [100]}
  failover: 2s
  start: [raft-store, "{{ node.id }}", "{{ node.data }}", "{{ node.main }}", "{{ nodes|map(attribute='peer')|join(',') }}",
    "{{ settings.snapshot_every }}", "{{ settings.bug }}"]
  leader: {get: /status, claims: body.leader, rank: body.term}
  agreement: {get: /status, position: body.applied, digest: body.digest}
  fail: status == 503
  read: {get: "/kv/{{ key }}", value: body.value}
  write: {put: "/kv/{{ key }}", json: {value: "{{ value }}"}}
  delete: {delete: "/kv/{{ key }}"}
  cas:
    post: "/kv/{{ key }}/swap"
    json: {expected: "{{ expected }}", value: "{{ new }}"}
    swapped: body.changed
    found: body.found
  faults:
    snapshot: {do: [curl, -fsS, -X, POST, "http://{{ node.main }}/admin/snapshot"], takes-down: false}
    take-over: {do: [curl, -fsS, -X, POST, "http://{{ node.main }}/admin/lead"], takes-down: false}
