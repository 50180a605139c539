# Registers in a replicated object. With `reads: local`, reads bypass the log and may be stale.
workload: register
cluster: {nodes: 3}
load: {rate: 50}
system:
  name: pysyncobj
  settings: {reads: log, compact_after: 5000}
  vary: {compact_after: [50]}
  ports: [raft, http]
  start: [python3, pysyncobj_node.py, "{{ node.data }}", "{{ settings.compact_after }}", "{{ node.http }}",
    "{{ node.raft }}", "{{ peers|map(attribute='raft') }}"]
  version: [python3, -c, "from pysyncobj.version import VERSION; print('PySyncObj', VERSION)"]
  failover: 3s
  tolerates: [kill, pause, restart, partition, slow, compact] # it never syncs its journal
  ready: {get: /status, ok: body.ready}
  leader: {get: /status, claims: body.leader, rank: body.term}
  agreement: {get: /state, position: body.applied, digest: body.registers}
  faults:
    compact: {do: [curl, -fsS, "http://{{ node.http }}/compact"], takes-down: false}
  read: {post: /, json: {f: "{{ 'peek' if settings.reads == 'local' else 'read' }}", key: "{{ key }}"}, value: body.old}
  write: {post: /, json: {f: write, key: "{{ key }}", new: "{{ value }}"}}
  cas:
    post: /
    json: {f: cas, key: "{{ key }}", expected: "{{ expected }}", new: "{{ new }}"}
    swapped: body.written
    found: body.old
